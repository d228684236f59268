//! Resource usage of the process and of its machine, from Linux's `/proc`. On other systems the values that come from there are zero.
mod describe; // the reply of `/v1/agent/host`

use std::{
    collections::HashMap,
    fmt::Write as _,
    fs,
    path::{Path, PathBuf},
};

use proconsul_types::internal::metric::{self, Metric};
use rustix::process::{Resource, getrlimit};

pub use self::describe::describe_machine;

/// Unit of the times in `/proc`: Linux's `USER_HZ`.
const TICKS_PER_SECOND: f64 = 100.0;

/// Reads a small file, without the white space around its text; empty if it cannot be read.
fn read(path: &str) -> String {
    fs::read_to_string(path).unwrap_or_default().trim().to_owned()
}

pub(crate) fn hostname() -> String {
    rustix::system::uname().nodename().to_string_lossy().into_owned()
}

/// Numbers of a file with lines such as `MemTotal:  16 kB`. Sizes are in bytes.
struct Sizes(HashMap<String, u64>);

impl Sizes {
    fn parse(text: &str) -> Self {
        let entry = |line: &str| {
            let (name, rest) = line.split_once(':')?;
            let number: u64 = rest.split_whitespace().next()?.parse().ok()?;
            Some((name.to_owned(), if rest.ends_with("kB") { number.saturating_mul(1024) } else { number }))
        };
        Self(text.lines().filter_map(entry).collect())
    }

    fn of_machine() -> Self {
        Self::parse(&read("/proc/meminfo"))
    }

    fn of_process() -> Self {
        Self::parse(&read("/proc/self/status"))
    }

    fn get(&self, name: &str) -> u64 {
        self.0.get(name).copied().unwrap_or(0)
    }

    /// Memory of the page cache, and other memory that the kernel can reclaim.
    fn cached(&self) -> u64 {
        self.get("Cached") + self.get("SReclaimable")
    }

    /// Memory in use, as gopsutil counts it.
    fn used(&self) -> u64 {
        self.get("MemTotal").saturating_sub(self.get("MemFree") + self.get("Buffers") + self.cached())
    }
}

/// Usage of a file system, as gopsutil counts it.
#[derive(Default)]
struct Disk {
    total: u64,
    /// Bytes that a process without privileges can still write.
    free: u64,
    used: u64,
    inodes: u64,
    inodes_free: u64,
}

impl Disk {
    fn at(path: &Path) -> Self {
        rustix::fs::statvfs(path).map_or_else(
            |_| Self::default(),
            |it| Self {
                total: it.f_blocks.saturating_mul(it.f_frsize),
                free: it.f_bavail.saturating_mul(it.f_frsize),
                used: it.f_blocks.saturating_sub(it.f_bfree).saturating_mul(it.f_frsize),
                inodes: it.f_files,
                inodes_free: it.f_ffree,
            },
        )
    }

    fn used_percent(&self) -> f64 {
        percent(self.used, self.used.saturating_add(self.free))
    }

    fn inodes_used(&self) -> u64 {
        self.inodes.saturating_sub(self.inodes_free)
    }
}

fn percent(part: u64, whole: u64) -> f64 {
    if whole == 0 { 0.0 } else { part as f64 / whole as f64 * 100.0 }
}

fn uptime_seconds() -> u64 {
    read("/proc/uptime").split('.').next().and_then(|seconds| seconds.parse().ok()).unwrap_or(0)
}

/// Time of the machine's start, in seconds of Unix time.
fn boot_time() -> u64 {
    read("/proc/stat").lines().find_map(|line| line.strip_prefix("btime ")?.parse().ok()).unwrap_or(0)
}

fn set(row: &Metric, value: f64) {
    metrics::gauge!(row.name).set(value);
}

/// Sets the gauges of the process's memory, under the names of Go's runtime.
pub(crate) fn record_process() {
    let sizes = Sizes::of_process();
    set(&metric::RUNTIME_ALLOC_BYTES, sizes.get("RssAnon") as f64);
    set(&metric::RUNTIME_SYS_BYTES, sizes.get("VmRSS") as f64);
    set(&metric::RUNTIME_TOTAL_GC_PAUSE_NS, 0.0);
    set(&metric::RUNTIME_TOTAL_GC_RUNS, 0.0);
}

/// Formats the `process_*` metrics that Prometheus's client libraries add to every exposition.
pub(crate) fn process_exposition() -> String {
    let (stat, sizes) = (read("/proc/self/stat"), Sizes::of_process());
    // The program's name may contain anything, and ends with the last parenthesis. The field after it is the third.
    let Some((_, fields)) = stat.rsplit_once(')') else { return String::new() };
    let seconds = |field: usize| {
        fields.split_whitespace().nth(field - 3).and_then(|it| it.parse::<f64>().ok()).unwrap_or(0.0) / TICKS_PER_SECOND
    };
    let descriptors = fs::read_dir("/proc/self/fd").map_or(0, Iterator::count);
    let descriptors_max = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
    let mut text = String::new();
    for (name, kind, help, value) in [
        ("cpu_seconds_total", "counter", "CPU time in user and system mode", seconds(14) + seconds(15)),
        ("max_fds", "gauge", "limit of open file descriptors", descriptors_max as f64),
        ("open_fds", "gauge", "open file descriptors", descriptors as f64),
        ("resident_memory_bytes", "gauge", "resident memory", sizes.get("VmRSS") as f64),
        ("start_time_seconds", "gauge", "start of the process in Unix time", boot_time() as f64 + seconds(22)),
        ("virtual_memory_bytes", "gauge", "virtual memory", sizes.get("VmSize") as f64),
    ] {
        // Writing to a String does not fail.
        let _ = writeln!(text, "# HELP process_{name} {help}\n# TYPE process_{name} {kind}\nprocess_{name} {value}");
    }
    text
}

/// The gauges of `enable_host_metrics`.
pub(crate) struct HostGauges {
    data_dir: Option<PathBuf>,
    /// Ticks of each CPU at the previous reading.
    previous: HashMap<String, CpuTicks>,
}

/// Ticks of a CPU in the order of `/proc/stat`: user, nice, system, idle, iowait, irq, softirq, steal.
type CpuTicks = [u64; 8];

impl HostGauges {
    pub(crate) fn new(data_dir: Option<PathBuf>) -> Self {
        Self { data_dir, previous: HashMap::new() }
    }

    pub(crate) fn record(&mut self) {
        let memory = Sizes::of_machine();
        set(&metric::HOST_MEMORY_TOTAL, memory.get("MemTotal") as f64);
        set(&metric::HOST_MEMORY_AVAILABLE, memory.get("MemAvailable") as f64);
        set(&metric::HOST_MEMORY_FREE, memory.get("MemFree") as f64);
        set(&metric::HOST_MEMORY_USED, memory.used() as f64);
        set(&metric::HOST_MEMORY_USED_PERCENT, percent(memory.used(), memory.get("MemTotal")));
        set(&metric::HOST_UPTIME, uptime_seconds() as f64);
        self.record_cpus(&read("/proc/stat"));
        let Some(path) = &self.data_dir else { return };
        let disk = Disk::at(path);
        for (row, value) in [
            (&metric::HOST_DISK_SIZE, disk.total as f64),
            (&metric::HOST_DISK_USED, disk.used as f64),
            (&metric::HOST_DISK_AVAILABLE, disk.free as f64),
            (&metric::HOST_DISK_USED_PERCENT, disk.used_percent()),
            (&metric::HOST_DISK_INODES_PERCENT, percent(disk.inodes_used(), disk.inodes)),
        ] {
            metrics::gauge!(row.name, "path" => path.display().to_string()).set(value);
        }
    }

    /// Sets each CPU's shares of the time since the previous reading, in percent.
    fn record_cpus(&mut self, stat: &str) {
        for line in stat.lines().filter(|line| line.starts_with("cpu") && !line.starts_with("cpu ")) {
            let mut words = line.split_whitespace();
            let name = words.next().unwrap_or_default().to_owned();
            let now: CpuTicks = std::array::from_fn(|_| words.next().and_then(|it| it.parse().ok()).unwrap_or(0));
            let before = self.previous.insert(name.clone(), now).unwrap_or_default();
            let ticks: CpuTicks = std::array::from_fn(|at| now[at].saturating_sub(before[at]));
            let ([user, _, system, idle, iowait, ..], all) = (ticks, ticks.iter().sum());
            for (row, part) in [
                (&metric::HOST_CPU_TOTAL, all - idle),
                (&metric::HOST_CPU_USER, user),
                (&metric::HOST_CPU_SYSTEM, system),
                (&metric::HOST_CPU_IDLE, idle),
                (&metric::HOST_CPU_IOWAIT, iowait),
            ] {
                metrics::gauge!(row.name, "cpu" => name.clone()).set(percent(part, all));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::MemoryRecorder;

    #[test]
    fn used_memory_leaves_out_what_the_kernel_can_reclaim() {
        let sizes = Sizes::parse("MemTotal: 10 kB\nMemFree: 1 kB\nBuffers: 2 kB\nCached: 3 kB\nName: x\nThreads: 4");
        assert_eq!((sizes.used(), sizes.get("Threads"), sizes.get("Name")), (4096, 4, 0));
    }

    #[test]
    fn cpu_shares_are_of_the_time_since_the_previous_reading() {
        let (recorder, mut gauges) = (MemoryRecorder::default(), HostGauges::new(None));
        metrics::with_local_recorder(&recorder, || {
            gauges.record_cpus("cpu  9 9 9 9\ncpu0 100 0 100 100 0 0 0 0 0 0");
            gauges.record_cpus("cpu  9 9 9 9\ncpu0 150 0 125 125 0 0 0 0 0 0");
        });
        let dump = recorder.dump();
        assert!(dump.contains("host.cpu.total{cpu=\"cpu0\"} 75\n") && dump.contains("5 series"), "{dump}");
    }
}
