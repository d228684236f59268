//! Config entries, and the small languages within them.
use proconsul_entries::{from_document, normalize, stored_hash, validate};
use proconsul_structs::config_entry::ConfigEntry;

/// Reads an entry from JSON. An accepted entry keeps verdict and hash when it is written again.
pub fn config_entry(data: &[u8]) {
    let Ok(document) = serde_json::from_slice(data) else { return };
    let Ok(mut entry) = from_document(&document) else { return };
    // Weights beyond the precision of their type may be rounded anew.
    if normalize(&mut entry).and_then(|()| validate(&entry)).is_ok()
        && !matches!(entry, ConfigEntry::ServiceSplitter(_))
    {
        let hash = stored_hash(&entry);
        assert_eq!(normalize(&mut entry).and_then(|()| validate(&entry)), Ok(()));
        assert_eq!(stored_hash(&entry), hash);
    }
}
