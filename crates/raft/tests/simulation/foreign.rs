//! A server of another cluster, whose configuration has this cluster's addresses under other ids. It has a later term and a longer
//! log, and either campaigns or leads.
use std::{io, sync::Arc};

use parking_lot::Mutex;
use proconsul_raft::{
    Configuration, Entry, Raft, Server,
    internal::{Log, Vote},
};

use crate::{
    Mutant, cluster::Cluster, coverage::count, disk::Drive, life::Life, machine::Machine, network::Interface,
    oracle::Oracle,
};

/// The foreign server's host. No server of the cluster dials it.
pub(crate) const HOST: usize = 99;

/// Runs the foreign server until `end`.
pub(crate) async fn run(cluster: &Arc<Cluster>, end: impl Future) -> io::Result<()> {
    let (life, leads) = (Life::default(), cluster.chance(50));
    let (disk, mut options) = (Drive::new(0).mount(&life), cluster.options.clone());
    let id =
        if cluster.mutant == Some(Mutant::TrustedStranger) { cluster.server(0, true).id } else { "foreign".into() };
    (options.id, options.address) = (id.clone(), HOST.to_string());
    let other = |host: usize| Server { id: format!("foreign{host}"), address: host.to_string(), voter: !leads };
    let own = Server { id, address: options.address.clone(), voter: true };
    let hosts = cluster.all().filter(|host| cluster.server(*host, true).id != own.id);
    let configuration = Configuration { servers: hosts.map(other).chain([own.clone()]).collect() };

    // Its first entries have the positions of this cluster's, as in most young clusters.
    let (term, length) = (cluster.one_of(&[2, 3, 50]), cluster.one_of(&[3, 60]));
    let entry = |index| match index {
        1 => Entry { index, term: 1, kind: Entry::CONFIGURATION, data: configuration.encode(), ..Entry::default() },
        _ => Entry { index, term: if index < length { 2 } else { term }, kind: Entry::NOOP, ..Entry::default() },
    };
    let (mut log, _) = Log::open(disk.clone(), &options.directory, options.segment_bytes)?;
    log.append(&(1..=length).map(entry).collect::<Vec<_>>(), length)?;
    log.save_vote(&Vote { term, candidate: String::new() })?;
    drop(log);

    let machine = Arc::new(Machine::new(Arc::new(Mutex::new(Oracle::unchecked())), None));
    let interface = Arc::new(Interface { cluster: cluster.clone(), host: HOST, life: life.clone() });
    let raft = Raft::start(options, disk, interface, machine).await.map_err(io::Error::other)?;
    count(if leads { "foreign leader" } else { "foreign candidate" });
    if cluster.chance(50) {
        raft.snapshot().await?;
    }
    end.await;
    life.end();
    raft.shutdown().await;
    Ok(())
}
