//! Datacenters that this server reaches, with their servers' network coordinates.
use proconsul_gossip::{Coordinate as Place, Pool, Status};
use proconsul_msgpack::GoStr;
use proconsul_router::{Area, Router, internal::RouterExt};
use proconsul_services::{Datacenters, ServerVersion};
use proconsul_structs::coordinate::{AreaId, Coordinate, DatacenterMap};

use crate::{cluster::VERSION_TAG, gossip::point};

/// Datacenters that the router knows.
pub(crate) struct KnownDatacenters {
    pub(crate) router: Router,
    pub(crate) lan: Pool,
    pub(crate) wan: Option<Pool>,
}

impl KnownDatacenters {
    fn coordinate(&self, area: Area, name: &str) -> Option<Place> {
        match area {
            Area::Lan => self.lan.coordinate(name),
            Area::Wan => self.wan.as_ref()?.coordinate(name),
        }
    }
}

impl Datacenters for KnownDatacenters {
    fn by_distance(&self) -> Vec<GoStr> {
        let names = self.router.by_distance(|area, name| self.coordinate(area, name));
        names.iter().map(|name| GoStr::from(&**name)).collect()
    }

    /// Servers by their node names, as the pool between datacenters has them.
    fn maps(&self) -> Vec<DatacenterMap> {
        let maps = self.router.datacenter_maps(|area, name| self.coordinate(area, name));
        maps.into_iter().filter(|map| map.area == Area::Wan).map(map).collect()
    }

    fn is_suspected(&self, datacenter: &GoStr) -> bool {
        self.router.is_suspected(&datacenter.to_str_lossy())
    }

    fn server_versions(&self) -> Vec<ServerVersion> {
        let members =
            std::iter::once(&self.lan).chain(&self.wan).flat_map(|pool| pool.members_with_tag("role", "consul"));
        let versions = members.filter(|member| member.status != Status::Left).map(|member| {
            let (datacenter, own) = (member.tag("dc"), member.tag(VERSION_TAG));
            let version = if own.is_empty() { member.tag("build") } else { own };
            ServerVersion {
                node: member.name.strip_suffix(&format!(".{datacenter}")).unwrap_or(&member.name).to_owned(),
                datacenter: datacenter.to_owned(),
                is_proconsul: !own.is_empty(),
                version: version.split(':').next().unwrap_or_default().to_owned(),
            }
        });
        versions.collect()
    }
}

fn map(known: proconsul_router::internal::DatacenterMap) -> DatacenterMap {
    let suffix = format!(".{}", known.datacenter);
    let coordinate = |(name, at): (String, Place)| {
        let node = name.strip_suffix(&suffix).unwrap_or(&name);
        Coordinate { node: node.into(), coord: Some(point(at)), ..Coordinate::default() }
    };
    DatacenterMap {
        datacenter: GoStr::from(&*known.datacenter),
        area_id: AreaId::Wan,
        coordinates: Some(known.coordinates.into_iter().map(coordinate).collect()),
    }
}
