//! The recordings in `tests/golden` are not edited. Only a new recording from Consul may change their checksums.
use std::{
    fs, io,
    path::{Path, PathBuf},
};

/// What `tests/golden` has beside the recorded cases.
const NOT_CASES: &[&str] = &["DEVIATIONS.md", "decoded", "http", "wire", "xds"];

fn files_below(dir: &Path) -> io::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    let mut dirs = vec![dir.to_owned()];
    while let Some(next) = dirs.pop() {
        for entry in fs::read_dir(next)? {
            let entry = entry?;
            if entry.file_type()?.is_dir() {
                dirs.push(entry.path());
            } else {
                files.push(entry.path().strip_prefix(dir).expect("it was found below").to_owned());
            }
        }
    }
    files.sort();
    Ok(files)
}

/// Returns the number of files in a folder, and the CRC-32 of their names and contents.
fn checksum(folder: &str, left_out: &[&str]) -> (usize, u32) {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join(folder);
    let mut files = files_below(&folder).unwrap();
    files.retain(|file| !file.ends_with(".DS_Store") && !left_out.iter().any(|other| file.starts_with(other)));
    let mut crc = flate2::Crc::new();
    for file in &files {
        crc.update(file.as_os_str().as_encoded_bytes());
        crc.update(&fs::read(folder.join(file)).unwrap());
    }
    (files.len(), crc.sum())
}

#[test]
fn the_recorded_cases_are_unmodified() {
    assert_eq!(checksum("golden", NOT_CASES), (43, 0xc1cb_ad2d));
}

#[test]
fn the_wire_facts_are_unmodified() {
    assert_eq!(checksum("golden/wire", &[]), (5, 0x1beb_e741));
}
