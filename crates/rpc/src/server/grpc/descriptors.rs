//! Filters the protobuf descriptors that reflection returns, so that a listener reveals only the services that it serves.
//!
//! A *foreign* service is a service that this listener does not serve. Foreign services are removed from their files, and a file is hidden
//! entirely if only foreign services need it. Nested descriptors stay encoded, because decoding them with prost would drop their custom
//! options. The field numbers come from protobuf's `descriptor.proto`.
use std::collections::BTreeSet;

use parking_lot::Mutex;
use prost::{DecodeError, Message};

/// Protobuf's `FileDescriptorSet` message, which lists the descriptors of `.proto` files.
#[derive(Message)]
struct FileSet {
    #[prost(bytes, repeated, tag = 1)]
    files: Vec<Vec<u8>>,
}

/// `FileDescriptorProto` without `source_code_info`. That field refers to services by index, so it would be wrong after a service has been
/// removed.
#[derive(Message)]
struct File {
    #[prost(string, tag = 1)]
    name: String,
    #[prost(string, tag = 2)]
    package: String,
    #[prost(string, repeated, tag = 3)]
    imports: Vec<String>,
    #[prost(bytes, repeated, tag = 4)]
    messages: Vec<Vec<u8>>,
    #[prost(bytes, repeated, tag = 5)]
    enums: Vec<Vec<u8>>,
    #[prost(bytes, repeated, tag = 6)]
    services: Vec<Vec<u8>>,
    #[prost(bytes, repeated, tag = 7)]
    extensions: Vec<Vec<u8>>,
    #[prost(bytes, optional, tag = 8)]
    options: Option<Vec<u8>>,
    #[prost(int32, repeated, tag = 10)]
    public_imports: Vec<i32>,
    #[prost(int32, repeated, tag = 11)]
    weak_imports: Vec<i32>,
    #[prost(string, tag = 12)]
    syntax: String,
    #[prost(int32, tag = 14)]
    edition: i32,
}

/// Protobuf's `ServiceDescriptorProto` message, which describes one service.
#[derive(Message)]
struct Service {
    #[prost(string, tag = 1)]
    name: String,
}

/// Returns the encoded `FileDescriptorSet` for a listener that serves the services `served`.
///
/// Reflection needs a `'static` slice, so the result is leaked. Results are interned, so that each distinct result is leaked only once.
pub(super) fn of_listener(sets: &[&'static [u8]], served: &[&str]) -> &'static [u8] {
    static RESULTS: Mutex<BTreeSet<&[u8]>> = Mutex::new(BTreeSet::new());
    let shown = filter(&sets.concat(), served).unwrap_or_else(|error| {
        tracing::warn!(%error, "the bytes passed to `descriptors` are no FileDescriptorSet, so reflection leaves them out");
        Vec::new()
    });
    let mut results = RESULTS.lock();
    let shown = results.get(&shown[..]).copied().unwrap_or_else(|| shown.leak());
    results.insert(shown);
    shown
}

fn filter(set: &[u8], served: &[&str]) -> Result<Vec<u8>, DecodeError> {
    let mut encoded = FileSet::decode(set)?.files;
    let mut files = Vec::new();
    let mut with_foreign_services = Vec::new();
    for bytes in &mut encoded {
        let mut file = File::decode(&bytes[..])?;
        let count = file.services.len();
        let is_served =
            |service: Service| served.contains(&format!("{}.{}", file.package, service.name).trim_start_matches('.'));
        file.services.retain(|service| Service::decode(&service[..]).is_ok_and(is_served));
        if file.services.len() < count {
            *bytes = file.encode_to_vec();
            with_foreign_services.push(file.name.clone());
        }
        files.push(file);
    }
    let foreign = with_imports(&files, with_foreign_services.iter().collect());
    // Also show files that no service imports, because they may describe error details or the content of an `Any`.
    let roots = files.iter().filter(|file| !file.services.is_empty() || !foreign.contains(&file.name));
    let shown = with_imports(&files, roots.map(|file| &file.name).collect());
    let kept = files.iter().zip(encoded).filter(|(file, _)| shown.contains(&file.name));
    Ok(FileSet { files: kept.map(|(_, bytes)| bytes).collect() }.encode_to_vec())
}

/// Returns the file names in `pending`, together with the names of all files that they import transitively.
fn with_imports<'f>(files: &'f [File], mut pending: Vec<&'f String>) -> BTreeSet<&'f String> {
    let mut found = BTreeSet::new();
    while let Some(name) = pending.pop() {
        if found.insert(name) {
            pending.extend(files.iter().filter(|file| file.name == *name).flat_map(|file| &file.imports));
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(name: &str, imports: &[&str], services: &[&str]) -> Vec<u8> {
        let file = File {
            name: name.into(),
            package: "shop".into(),
            imports: imports.iter().map(|&name| name.into()).collect(),
            services: services.iter().map(|&name| Service { name: name.into() }.encode_to_vec()).collect(),
            ..File::default()
        };
        file.encode_to_vec()
    }

    #[test]
    fn foreign_services_are_hidden_with_the_files_that_only_they_need() {
        let shared = [file("money", &[], &[]), file("errors", &[], &[])];
        let hidden = [file("keys", &[], &[]), file("admin", &["keys", "money"], &["Admin"])];
        let all =
            FileSet { files: [&shared[..], &hidden, &[file("mixed", &["money"], &["Refunds", "Cart"])]].concat() };
        let shown = FileSet { files: [&shared[..], &[file("mixed", &["money"], &["Cart"])]].concat() };
        assert_eq!(filter(&all.encode_to_vec(), &["shop.Cart"]), Ok(shown.encode_to_vec()));
    }
}
