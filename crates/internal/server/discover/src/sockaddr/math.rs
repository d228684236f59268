//! Function `math`: arithmetic on addresses.
use crate::sockaddr::{InterfaceAddress, Network, TemplateError};

/// Applies an operation to an address, whose network stays, unless it is `mask`.
pub(crate) fn math(operation: &str, value: &str, one: &InterfaceAddress) -> Result<InterfaceAddress, TemplateError> {
    let network = one.network;
    let network = match operation.to_ascii_lowercase().as_str() {
        "address" => moved(network, network.value().wrapping_add_signed(signed(operation, value, network)?)),
        "network" => {
            let number = signed(operation, value, network)?;
            let inside = |number: u128| number & network.hosts();
            moved(
                network,
                match number {
                    0.. => network.first() + inside(number.unsigned_abs()),
                    // -1 is the last address of the network.
                    _ => network.last() - inside(number.unsigned_abs() - 1),
                },
            )
        }
        "mask" => {
            let bits = value.parse::<u8>().ok().filter(|bits| *bits <= network.width()).ok_or_else(|| {
                TemplateError::failed(format!(
                    "math \"mask\" takes a number from 0 to {}, and not {value:?}",
                    network.width()
                ))
            })?;
            let masked = Network::new(network.ip(), bits);
            Network::new(masked.at(masked.first()), bits.min(network.prefix()))
        }
        _ => {
            return Err(TemplateError::failed(format!("math knows address, network and mask, and not {operation:?}")));
        }
    };
    Ok(InterfaceAddress { network, ..one.clone() })
}

fn moved(network: Network, value: u128) -> Network {
    Network::new(network.at(value), network.prefix())
}

/// Parses a number, whose sign is required.
fn signed(operation: &str, value: &str, network: Network) -> Result<i128, TemplateError> {
    let range = if network.is_ipv4() { 1_i128 << 32 } else { 1 << 63 };
    let number = value.starts_with(['+', '-']).then(|| value.parse::<i128>().ok()).flatten();
    number.filter(|number| (-range..range).contains(number)).ok_or_else(|| {
        TemplateError::failed(format!(
            "math {operation:?} takes a number with its sign, such as \"+1\", and not {value:?}"
        ))
    })
}
