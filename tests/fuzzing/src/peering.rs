//! Tokens and resources of peered clusters.
use proconsul_peering::{Importer, Key, Kind, Resource, Token};
use proconsul_proto::pbpeering::Peering;
use proconsul_state::{Entry, Peer, Tables};

/// Input: a token, or the content of a resource of any type.
///
/// A token is read back as it was written. A resource makes only entries that a follower can decode, and leaves the own catalog alone.
pub fn peering(data: &[u8]) {
    if let Ok(token) = Token::decode(&String::from_utf8_lossy(data)) {
        assert!(Token::decode(&token.encode()).is_ok_and(|again| again == token));
    }
    let peering = Peering { name: "other".into(), peer_server_addresses: vec!["a:1".into()], ..Peering::default() };
    let mut tables = Tables::new();
    for kind in Kind::ALL {
        let response = Resource { key: Key(kind, "web".into()), content: data.to_vec() }.into_response(1);
        let Ok(import) = Importer::new(None).plan(&tables, &peering, &response) else { continue };
        for entry in import.entries {
            let logged = Entry::decode(&entry.encode().expect("an entry can be written")).expect("and be read");
            tables.advance(1, &logged);
        }
        assert_eq!(tables.catalog_index(Peer::LOCAL), 0);
    }
}
