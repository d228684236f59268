//! The reply of `/v1/agent/host`, with the keys of gopsutil's structures.
use std::{
    collections::HashMap,
    fs,
    path::Path,
    time::{SystemTime, UNIX_EPOCH},
};

use serde_json::{Map, Value, json};

use super::{Disk, Sizes, boot_time, hostname, percent, read, uptime_seconds};
use crate::interval::number;

/// Keys of `Memory` from `free` on, each with its name in `/proc/meminfo`. Linux has no value for an empty name.
const MEMORY: &str = "free=MemFree active=Active inactive=Inactive wired= laundry= buffers=Buffers cached=Cached \
    writeBack=Writeback dirty=Dirty writeBackTmp=WritebackTmp shared=Shmem slab=Slab sreclaimable=SReclaimable \
    sunreclaim=SUnreclaim pageTables=PageTables swapCached=SwapCached commitLimit=CommitLimit committedAS=Committed_AS \
    highTotal=HighTotal highFree=HighFree lowTotal=LowTotal lowFree=LowFree swapTotal=SwapTotal swapFree=SwapFree \
    mapped=Mapped vmallocTotal=VmallocTotal vmallocUsed=VmallocUsed vmallocChunk=VmallocChunk \
    hugePagesTotal=HugePages_Total hugePagesFree=HugePages_Free hugePagesRsvd=HugePages_Rsvd \
    hugePagesSurp=HugePages_Surp hugePageSize=Hugepagesize";

/// Describes the machine's memory, CPUs, system and root file system. It reads files, and may block.
pub fn describe_machine() -> Value {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let cpus: Vec<_> = read("/proc/cpuinfo").split("\n\n").filter_map(cpu).collect();
    json!({
        "Memory": memory(),
        "CPU": cpus,
        "Host": system(),
        "Disk": disk(),
        "CollectionTime": u64::try_from(now.as_nanos()).unwrap_or(0),
        "Errors": null,
    })
}

fn memory() -> Value {
    let sizes = Sizes::of_machine();
    let first = [
        ("total", sizes.get("MemTotal").into()),
        ("available", sizes.get("MemAvailable").into()),
        ("used", sizes.used().into()),
        ("usedPercent", number(percent(sizes.used(), sizes.get("MemTotal")))),
    ];
    let rest = MEMORY.split_whitespace().filter_map(|pair| pair.split_once('='));
    let rest = rest.map(|(key, name)| (key, if key == "cached" { sizes.cached() } else { sizes.get(name) }.into()));
    first.into_iter().chain(rest).map(|(key, value)| (key.to_owned(), value)).collect::<Map<_, _>>().into()
}

/// Describes one paragraph of `/proc/cpuinfo`; `None`: it is not about a processor.
fn cpu(paragraph: &str) -> Option<Value> {
    let values: HashMap<_, _> = paragraph
        .lines()
        .filter_map(|line| line.split_once(':'))
        .map(|(key, value)| (key.trim(), value.trim()))
        .collect();
    let text = |key: &str| values.get(key).copied().unwrap_or_default();
    let numeric = |key: &str| number(text(key).trim_end_matches(" KB").parse().unwrap_or(0.0));
    let flags: Vec<_> = text("flags").split_whitespace().chain(text("Features").split_whitespace()).collect();
    Some(json!({
        "cpu": text("processor").parse::<u32>().ok()?,
        "vendorId": text("vendor_id"),
        "family": text("cpu family"),
        "model": text("model"),
        "stepping": numeric("stepping"),
        "physicalId": text("physical id"),
        "coreId": text("core id"),
        "cores": 1,
        "modelName": text("model name"),
        "mhz": numeric("cpu MHz"),
        "cacheSize": numeric("cache size"),
        "flags": flags,
        "microcode": text("microcode"),
    }))
}

fn system() -> Value {
    let (uname, release) = (rustix::system::uname(), read("/etc/os-release"));
    let released = |key: &str| release.lines().find_map(|line| Some(line.strip_prefix(key)?.trim_matches('"')));
    let platform = released("ID=").unwrap_or_default();
    let is_process = |entry: &fs::DirEntry| entry.file_name().to_str().is_some_and(|name| name.parse::<u32>().is_ok());
    let ids = ["/sys/class/dmi/id/product_uuid", "/proc/sys/kernel/random/boot_id"];
    json!({
        "hostname": hostname(),
        "uptime": uptime_seconds(),
        "bootTime": boot_time(),
        "procs": fs::read_dir("/proc").map_or(0, |entries| entries.flatten().filter(is_process).count()),
        "os": std::env::consts::OS,
        "platform": platform,
        "platformFamily": released("ID_LIKE=").and_then(|like| like.split(' ').next()).unwrap_or(platform),
        "platformVersion": released("VERSION_ID=").unwrap_or_default(),
        "kernelVersion": uname.release().to_string_lossy(),
        "kernelArch": uname.machine().to_string_lossy(),
        "virtualizationSystem": "",
        "virtualizationRole": "",
        "hostId": ids.into_iter().map(read).find(|id| !id.is_empty()).unwrap_or_default(),
    })
}

fn disk() -> Value {
    let (disk, mounts) = (Disk::at(Path::new("/")), read("/proc/self/mounts"));
    let kind = mounts.lines().rev().find_map(|line| line.split_once(" / ")?.1.split(' ').next());
    json!({
        "path": "/",
        "fstype": kind.unwrap_or_default(),
        "total": disk.total,
        "free": disk.free,
        "used": disk.used,
        "usedPercent": number(disk.used_percent()),
        "inodesTotal": disk.inodes,
        "inodesUsed": disk.inodes_used(),
        "inodesFree": disk.inodes_free,
        "inodesUsedPercent": number(percent(disk.inodes_used(), disk.inodes)),
    })
}
