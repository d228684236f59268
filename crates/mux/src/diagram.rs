//! Draws a diagram of how the server port routes a connection to its protocol, from the table [`ROUTES`](crate::ROUTES).
//!
//! `cargo xtask routes` writes the diagram into `docs/rpc`, and the admin page shows it with live counts of connections.
mod mermaid; // as a Mermaid flowchart
mod svg; // as SVG

pub use mermaid::mermaid;
pub use svg::svg;

/// Returns the SVG element id of the row that shows the route with this label.
pub fn row_id(label: &str) -> String {
    format!("route-{label}")
}

/// Returns the SVG element id of the text on the arrow of the route with this label.
///
/// The text element is empty. The admin page fills it with a live count of connections.
pub fn live_id(label: &str) -> String {
    format!("live-{label}")
}

/// The texts of one box in the generated picture of how the server port routes connections.
///
/// Each box describes one of the four ways in which a client can start a connection, such as with a plaintext type byte or a TLS
/// ClientHello.
struct Gate {
    /// The diagram box's title: the first bytes that a client sends to the server port, such as "a ClientHello".
    begins: &'static str,
    /// The diagram box's second line: how the server port determines the protocol of a connection that starts with the bytes in `begins`.
    does: &'static str,
    /// The diagram box's footnote: the TLS settings and certificates required of a connection that starts with the bytes in `begins`.
    condition: &'static str,
}

const PLAIN: Gate =
    Gate { begins: "a type byte", does: "plain: the byte is the route", condition: "refused under verify_incoming" };
const TYPE_BYTE: Gate = Gate {
    begins: "byte 3, then a ClientHello",
    does: "TLS: the byte inside is the route",
    condition: "client certificate under verify_incoming; 3 and 7 refused inside",
};
const NATIVE: Gate = Gate {
    begins: "a ClientHello",
    does: "TLS: the ALPN name is the route",
    condition: "client certificate always; only with a CA and a certificate here",
};
const INSECURE: Gate = Gate {
    begins: "byte 7, then a ClientHello",
    does: "TLS: one route, no byte inside",
    condition: "client certificate never",
};

#[cfg(test)]
mod tests;
