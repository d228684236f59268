//! Sorts datacenters by their estimated round-trip time from this node, and lists the network coordinates of their servers.
use std::{sync::Arc, time::Duration};

use proconsul_members::Coordinate;

use super::Directory;
use crate::{Area, directory::ServerList};

/// The network coordinates of a datacenter's servers in one gossip pool (LAN or WAN), from which round-trip times are estimated.
#[derive(Clone, Debug, PartialEq)]
pub struct DatacenterMap {
    /// The name of the datacenter.
    pub datacenter: Arc<str>,
    /// The gossip pool in which the coordinates were measured.
    pub area: Area,
    /// The name and the coordinate of each server whose coordinate is known.
    pub coordinates: Vec<(String, Coordinate)>,
}

impl Directory {
    /// Returns the datacenters that have servers, nearest first. `coordinate` looks up a member's network coordinate by area and name, and
    /// must also know the local node.
    ///
    /// A datacenter's distance is the median of the estimated round-trip times to its servers, in the area where that median is lowest. The
    /// local datacenter has the distance 0. A server without a coordinate counts as infinitely far, and datacenters at the same distance
    /// are sorted by name.
    pub fn by_distance(&self, coordinate: impl Fn(Area, &str) -> Option<Coordinate>) -> Vec<Arc<str>> {
        let own = [Area::Lan, Area::Wan].map(|area| coordinate(area, &self.own_name_in(area)));
        let own_in = |area: Area| own[area as usize].as_ref();
        let distance = |area: Area, name: &str| own_in(area)?.distance(&coordinate(area, name)?);
        let median = |list: &ServerList| {
            let names = list.servers.iter().map(|listed| listed.server.name.as_str());
            let mut times: Vec<Duration> =
                names.map(|name| distance(list.area, name).unwrap_or(Duration::MAX)).collect();
            times.sort();
            times.get(times.len() / 2).copied()
        };
        let distances = self.datacenters.iter().filter_map(|(datacenter, lists)| {
            let nearest = lists.iter().filter_map(median).min()?;
            Some((if *datacenter == self.datacenter { Duration::ZERO } else { nearest }, datacenter))
        });
        let mut distances: Vec<_> = distances.collect();
        distances.sort();
        distances.into_iter().map(|(_, datacenter)| Arc::clone(datacenter)).collect()
    }
}

/// Returns the coordinates of all servers, by area and datacenter. For `coordinate` see [`Directory::by_distance`].
pub fn datacenter_maps(
    directory: &Directory,
    coordinate: impl Fn(Area, &str) -> Option<Coordinate>,
) -> Vec<DatacenterMap> {
    let lists =
        directory.datacenters.iter().flat_map(|(datacenter, lists)| lists.iter().map(move |it| (datacenter, it)));
    let maps = lists.map(|(datacenter, list)| {
        let names = list.servers.iter().map(|listed| &listed.server.name);
        let known = names.filter_map(|name| Some((name.clone(), coordinate(list.area, name)?)));
        let mut coordinates: Vec<_> = known.collect();
        coordinates.sort_by(|(one, _), (other, _)| one.cmp(other));
        DatacenterMap { datacenter: Arc::clone(datacenter), area: list.area, coordinates }
    });
    let mut maps: Vec<_> = maps.filter(|map| !map.coordinates.is_empty()).collect();
    maps.sort_by_key(|map| map.area);
    maps
}
