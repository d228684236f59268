//! The file `check-statuses.json`: the recent status of every check but the TTL checks, for the next start.
//!
//! The file is a hint. It is written without a sync, and a start ignores it if it is damaged or from before a reboot.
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
    /// Unix time of the result that gave each status, in seconds, by [`fingerprint`]. In a file without it, `saved_at` counts.
    #[serde(default)]
    result_at: BTreeMap<String, u64>,
}

/// The saved status of one check.
#[derive(Debug, PartialEq)]
pub(crate) struct SavedStatus {
    pub(crate) status: GoStr,
    pub(crate) output: GoStr,
    /// Unix time of the check's last result, in seconds.
    pub(crate) result_at: u64,
}

impl SavedStatus {
    /// A time in the future counts as old, as the clock has been set back since.
    pub(crate) fn is_recent(&self, now: u64, age_max: Duration) -> bool {
        now.checked_sub(self.result_at).is_some_and(|age| age <= age_max.as_secs())
    }
}

impl Statuses {
    /// Takes each check with its definition and the time of its last result.
    pub(crate) fn new<'a>(checks: impl Iterator<Item = (&'a HealthCheck, &'a CheckType, u64)>, now: u64) -> Self {
        let mut statuses = Self { saved_at: now, boot: boot_id(), ..Self::default() };
        let mut room = OUTPUT_BYTES_MAX;
        for (check, definition, result_at) in checks {
            let rest = room.checked_sub(check.output.len());
            room = rest.unwrap_or(room);
            let output = rest.map(|_| check.output.to_string()).unwrap_or_default();
            let key = fingerprint(check, definition);
            statuses.result_at.insert(key.clone(), result_at);
            statuses.checks.insert(key, (check.status.to_string(), output));
        }
        statuses
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.checks.is_empty()
    }

    /// Returns the status of a check that had the same ID, service and target, whatever its age.
    pub(crate) fn get(&self, check: &HealthCheck, definition: &CheckType) -> Option<SavedStatus> {
        let key = fingerprint(check, definition);
        let (status, output) = self.checks.get(&key)?;
        [PASSING, WARNING, CRITICAL].contains(&status.as_str()).then(|| SavedStatus {
            status: status.as_str().into(),
            output: output.as_str().into(),
            result_at: self.result_at.get(&key).copied().unwrap_or(self.saved_at),
        })
    }
}

impl Storage {
    /// Returns the statuses that were saved since the machine has booted.
    pub(crate) fn load_statuses(&self) -> Statuses {
        let bytes = super::read(&self.data_dir.join(FILE)).unwrap_or_default();
        serde_json::from_slice(&bytes).ok().filter(|saved: &Statuses| saved.boot == boot_id()).unwrap_or_default()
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
        let saved = Statuses::new([(&check, &at("a:1"), 1000)].into_iter(), 1030);
        let restored = |now, target| {
            let saved = storage.load_statuses().get(&check, &at(target))?;
            saved.is_recent(now, Duration::from_secs(60)).then_some((saved.status, saved.output))
        };
        assert_eq!(restored(1000, "a:1"), None, "no file");

        storage.save_statuses(&saved).unwrap();
        assert_eq!(restored(1060, "a:1"), Some((PASSING.into(), "fine".into())));
        assert_eq!([restored(1061, "a:1"), restored(999, "a:1"), restored(1000, "a:2")], [None, None, None]);

        let released = serde_json::json!({"SavedAt": 1030, "Boot": saved.boot, "Checks": saved.checks});
        fs::write(directory.path().join(FILE), released.to_string()).unwrap();
        assert_eq!([1090, 1091].map(|now| restored(now, "a:1").is_some()), [true, false], "a file without ResultAt");

        storage.save_statuses(&Statuses { boot: "another".into(), ..saved }).unwrap();
        assert_eq!(restored(1000, "a:1"), None);
        fs::write(directory.path().join(FILE), "{").unwrap();
        assert_eq!(restored(1000, "a:1"), None);
    }
}
