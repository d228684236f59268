//! Formats the server port's route table, which maps first bytes and ALPN names to protocols, as text. The command `proconsul routes` and
//! the generated routing diagram use it.
use crate::{Needs, ROUTES, Row, Then, TlsPolicy, routes::LAST_TYPE_BYTE};

/// One entry of the server port's table of protocols, [`ROUTES`], formatted for display.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TableRow {
    /// The original entry of the server port's table of protocols, which the other fields show as text.
    pub row: &'static Row,
    /// The protocol's name in metrics, logs and diagrams, such as `raft`.
    pub label: &'static str,
    /// The first byte with which a client selects this protocol: 0 to 9 in decimal, or any other byte as a character. Empty if no byte
    /// selects it.
    pub byte: String,
    /// The ALPN name, or empty.
    pub alpn: &'static str,
    /// What this protocol requires of a connection in addition to the port's TLS policy, such as "a server's certificate". Empty if it
    /// requires nothing more.
    pub needs: &'static str,
    /// A description of what the server does with a matching connection: the protocol that it serves, a TLS handshake, or closing the
    /// connection.
    pub leads_to: &'static str,
}

/// Returns the server port's table of protocols, [`ROUTES`], in order, with each entry formatted for display.
pub fn table() -> impl Iterator<Item = TableRow> {
    ROUTES.iter().map(|row| TableRow {
        row,
        label: row.label,
        byte: row.byte.map(byte_name).unwrap_or_default(),
        alpn: row.alpn.unwrap_or_default(),
        needs: row.needs.as_str(),
        leads_to: row.then.leads_to(),
    })
}

fn byte_name(byte: u8) -> String {
    if byte <= LAST_TYPE_BYTE { byte.to_string() } else { char::from(byte).escape_default().to_string() }
}

impl Needs {
    /// Describes what a protocol requires of a connection, such as "TLS". Returns an empty string for [`Needs::Nothing`].
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Nothing => "",
            Self::Tls => "TLS",
            Self::ServerCertificate => "a server's certificate",
        }
    }
}

impl Then {
    /// Returns a one-line description of what the port does with the connection, such as which protocol it serves.
    pub const fn leads_to(self) -> &'static str {
        match self {
            Self::Serve(route) => route.handler(),
            Self::StartTls(TlsPolicy::Verify) => "a TLS handshake, then the byte inside",
            Self::StartTls(TlsPolicy::Insecure) => "a TLS handshake, then net/rpc for a first certificate",
            Self::Retired => "nothing: it is closed",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_row_can_be_read() {
        let rows: Vec<_> = table().collect();
        assert_eq!(rows.len(), ROUTES.len());
        for row in &rows {
            assert!(!row.byte.is_empty() || !row.alpn.is_empty(), "{row:?}");
            assert!(!row.label.is_empty() && !row.leads_to.is_empty(), "{row:?}");
        }
        assert_eq!((rows[0].byte.as_str(), rows[0].alpn), ("0", "consul/rpc-single"));
        assert_eq!((rows[1].needs, rows[1].leads_to), ("a server's certificate", "Raft between servers"));
        assert!(rows.iter().any(|row| row.byte == "P" && row.alpn == "h2"));
    }
}
