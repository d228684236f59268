//! The data directory: access, the Raft data of a server, and the space for its import.
use std::{
    os::unix::fs::{FileTypeExt, MetadataExt},
    path::Path,
};

use anyhow::{Result, bail, ensure};
use proconsul_server::{
    internal::{SummaryInternals, check_access, check_keyrings, check_space, inspected_state},
    migrate::{self, Inspected},
};
use proconsul_services::duties;

use super::Part;
use crate::{
    config::{ADMIN_SOCKET, Loaded},
    doctor::finding::{Cause, Finding, problem, warning},
};

/// Free bytes for the entries that Consul appends until the switch, and proconsul after it.
const SPARE_BYTES: u64 = 32 << 20;
const GIVE_FLAGS: &str = "give all the flags that Consul runs with";

/// Makes the checks of the start. Returns Consul's Raft data too, if the start would import it.
pub(super) fn examine(loaded: &Loaded) -> (Part, Option<Inspected>) {
    let mut findings = Vec::new();
    let (summary, inspected) = rehearse(loaded, &mut findings).unwrap_or_else(|error| {
        findings.push(problem(Cause::DataDirectory, error.to_string(), ""));
        ("cannot be imported".to_owned(), None)
    });
    (Part { name: "data directory", summary, findings }, inspected)
}

fn rehearse(loaded: &Loaded, findings: &mut Vec<Finding>) -> Result<(String, Option<Inspected>)> {
    let Some(data_dir) = loaded.admin.data_dir.as_deref().filter(|directory| directory.try_exists().unwrap_or(true))
    else {
        bail!("data_dir does not exist, so the node would start as a new one: {GIVE_FLAGS}");
    };
    findings.extend(of_owner(data_dir));
    check_access(data_dir)?;
    check_keyrings(&loaded.gossip, data_dir)?;
    let socket = data_dir.join(ADMIN_SOCKET);
    let is_taken = socket.symlink_metadata().is_ok_and(|file| !file.file_type().is_socket());
    ensure!(!is_taken, "{} is no socket: move it away", socket.display());
    let Some(cluster) = &loaded.cluster else {
        ensure!(
            !migrate::is_consuls(data_dir),
            "data_dir has the Raft data of a server, but these files and flags make a client agent: {GIVE_FLAGS}"
        );
        return Ok(("is used as it is".to_owned(), None));
    };
    let Some(inspected) = migrate::inspect(&cluster.config, loaded.server.node_id.as_deref())? else {
        ensure!(
            !data_dir.join("raft/switch").exists(),
            "a switch was interrupted: start proconsul, or run `proconsul migrate to-consul`"
        );
        ensure!(data_dir.join("raft/log").exists(), "data_dir has no usable Raft data: {GIVE_FLAGS}");
        return Ok(("has no Raft data of Consul, so nothing is imported".to_owned(), None));
    };
    let Inspected { summary, identity_problem, .. } = &inspected;
    let state = inspected_state(&inspected);
    findings.extend(
        identity_problem.iter().map(|what| problem(Cause::NodeIdChanged, what, "check node_id and the file node-id")),
    );
    // Only a write would show whether the file system has hard links. Without them the import copies the snapshot.
    let space = check_space(data_dir, summary, SPARE_BYTES, summary.snapshot_bytes);
    findings.extend(space.err().map(|error| problem(Cause::DiskSpace, error.to_string(), "")));
    findings.extend(["raft/wal", "raft/raft.db"].iter().filter(|name| data_dir.join(name).is_symlink()).map(|name| {
        let what = format!("{name} is a symbolic link, and the new log will be on the disk of raft/");
        warning(Cause::DataDirectory, what, "to keep the log on its disk, move all of raft/ there")
    }));
    let entries = summary.last.index - summary.start.index;
    // The only voter leads whatever it lacks. In a larger cluster the last Consul voter decides, which only the operator knows.
    let severity = if summary.next_configuration().voters().count() > 1 { warning } else { problem };
    findings.extend(duties::missing(&state.tables, false).into_iter().map(|duty| {
        let what = format!("the cluster uses {}: if proconsul leads, {}", duty.name, duty.consequence);
        severity(Cause::DutyMissing, what, "keep Consul servers as voters")
    }));
    let text = format!(
        "can be imported: {}, term {}, {entries} entries up to index {}, {} MiB{}",
        summary.store,
        summary.vote.term,
        summary.last.index,
        (summary.log_bytes + summary.snapshot_bytes).div_ceil(1 << 20),
        if summary.is_locked { "; Consul is running" } else { "" },
    );
    Ok((text, Some(inspected)))
}

fn of_owner(data_dir: &Path) -> Option<Finding> {
    let change = "run this command, and proconsul, as the user that runs Consul";
    let owner = data_dir.join("node-id").metadata().ok()?.uid();
    let what = format!("the files of data_dir belong to the user {owner}, whose permissions were not tested");
    (owner != rustix::process::geteuid().as_raw()).then(|| warning(Cause::DataDirectory, what, change))
}
