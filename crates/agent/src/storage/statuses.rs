//! The file `check-statuses.json`: the recent status of every check but the TTL checks, for the next start.
//!
//! The file is a hint. It is written without a sync, and a start ignores it if it is damaged, old or from before a reboot.
use std::{
    collections::BTreeMap,
    fs,
    io::{self, Write},
    os::unix::fs::OpenOptionsExt,
    time::Duration,
};

use aws_lc_rs::digest::{Context, SHA256};
use proconsul_msgpack::GoStr;
use proconsul_structs::check::{CRITICAL, CheckType, HealthCheck, PASSING, WARNING};
use serde::{Deserialize, Serialize};

use super::{Storage, TEMPORARY};

const FILE: &str = "check-statuses.json";
/// Bytes of outputs in the file. Further checks are saved without their output.
const OUTPUT_BYTES_MAX: usize = 256 << 10;

/// Statuses of one moment.
#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct Statuses {
    /// Unix time, in seconds.
    saved_at: u64,
    /// Identifies the run of the operating system; empty where it has no such ID.
    boot: String,
    /// Status and output by [`fingerprint`].
    checks: BTreeMap<String, (String, String)>,
}

impl Statuses {
    pub(crate) fn new<'a>(checks: impl Iterator<Item = (&'a HealthCheck, &'a CheckType)>, now: u64) -> Self {
        let mut room = OUTPUT_BYTES_MAX;
        let save = |(check, definition): (&HealthCheck, &CheckType)| {
            let rest = room.checked_sub(check.output.len());
            room = rest.unwrap_or(room);
            let output = rest.map(|_| check.output.to_string()).unwrap_or_default();
            (fingerprint(check, definition), (check.status.to_string(), output))
        };
        Self { saved_at: now, boot: boot_id(), checks: checks.map(save).collect() }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.checks.is_empty()
    }

    /// Returns the status and the output of a check that had the same ID, service and target.
    pub(crate) fn get(&self, check: &HealthCheck, definition: &CheckType) -> Option<(GoStr, GoStr)> {
        let (status, output) = self.checks.get(&fingerprint(check, definition))?;
        [PASSING, WARNING, CRITICAL]
            .contains(&status.as_str())
            .then(|| (status.as_str().into(), output.as_str().into()))
    }

    /// A time in the future counts as old, as the clock has been set back since.
    fn is_recent(&self, now: u64, age_max: Duration) -> bool {
        self.boot == boot_id() && now.checked_sub(self.saved_at).is_some_and(|age| age <= age_max.as_secs())
    }
}

impl Storage {
    /// Returns the saved statuses if they can be trusted, or else none.
    pub(crate) fn load_statuses(&self, now: u64, age_max: Duration) -> Statuses {
        let bytes = super::read(&self.data_dir.join(FILE)).unwrap_or_default();
        serde_json::from_slice(&bytes).ok().filter(|saved: &Statuses| saved.is_recent(now, age_max)).unwrap_or_default()
    }

    /// Replaces the saved statuses. It blocks. After a failure the older statuses are removed if that is possible, as they may be wrong.
    pub(crate) fn save_statuses(&self, statuses: &Statuses) -> io::Result<()> {
        let path = self.data_dir.join(FILE);
        let temporary = path.with_extension(TEMPORARY);
        let write = || {
            let mut file = fs::File::options().write(true).create(true).truncate(true).mode(0o600).open(&temporary)?;
            file.write_all(&serde_json::to_vec(statuses)?)?;
            fs::rename(&temporary, &path)
        };
        write().inspect_err(|_| [&temporary, &path].into_iter().for_each(|path| drop(fs::remove_file(path))))
    }
}

/// Hashes what makes a check the same check. A URL or an argument may have a password, so none is stored.
fn fingerprint(check: &HealthCheck, definition: &CheckType) -> String {
    let CheckType {
        http, method, body, tcp, udp, grpc, h2ping, docker_container_id, alias_node, alias_service, ..
    } = definition;
    let fields = [&check.check_id, &check.service_id, http, method, body, tcp, udp, grpc, h2ping];
    let mut hash = Context::new(&SHA256);
    let more = [docker_container_id, alias_node, alias_service].into_iter();
    for field in fields.into_iter().chain(more).chain(definition.script_args.iter().flatten()) {
        hash.update(&(field.len() as u64).to_le_bytes());
        hash.update(field);
    }
    hash.finish().as_ref()[..16].iter().map(|byte| format!("{byte:02x}")).collect()
}

fn boot_id() -> String {
    static ID: std::sync::LazyLock<String> =
        std::sync::LazyLock::new(|| fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default());
    ID.trim().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_recent_status_of_the_same_target_since_the_same_boot_is_restored() {
        let directory = tempfile::tempdir().unwrap();
        let storage = Storage::new(directory.path().into());
        let check =
            HealthCheck { check_id: "c".into(), status: PASSING.into(), output: "fine".into(), ..Default::default() };
        let at = |tcp: &str| CheckType { tcp: tcp.into(), ..CheckType::default() };
        let saved = Statuses::new([(&check, &at("a:1"))].into_iter(), 1000);
        let restored = |now, target| storage.load_statuses(now, Duration::from_secs(60)).get(&check, &at(target));
        assert_eq!(restored(1000, "a:1"), None, "no file");

        storage.save_statuses(&saved).unwrap();
        assert_eq!(restored(1060, "a:1"), Some((PASSING.into(), "fine".into())));
        assert_eq!([restored(1061, "a:1"), restored(999, "a:1"), restored(1000, "a:2")], [None, None, None]);

        storage.save_statuses(&Statuses { boot: "another".into(), ..saved }).unwrap();
        assert_eq!(restored(1000, "a:1"), None);
        fs::write(directory.path().join(FILE), "{").unwrap();
        assert_eq!(restored(1000, "a:1"), None);
    }
}
