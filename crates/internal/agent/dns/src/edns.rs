//! The EDNS options of a message, including the client subnet (ECS) that a resolver forwards.
use std::net::IpAddr;

use crate::Unreadable;

const ADDRESS_OPTION: u16 = 8;

/// Options of a request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Edns {
    /// Largest answer over UDP that the client takes, in bytes.
    pub udp_size: u16,
    /// The network of the client.
    pub subnet: Option<Subnet>,
}

/// A client's network. Its address has the full length of its family; it is empty for an unknown client.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Subnet {
    family: u16,
    prefix_len: u8,
    /// Length of the prefix for which an answer holds; 0: it holds for every client.
    scope: u8,
    address: Vec<u8>,
}

impl Subnet {
    fn read(data: &[u8]) -> Result<Self, Unreadable> {
        let [family_high, family_low, prefix_len, scope, address @ ..] = data else { return Err(Unreadable::BUFFER) };
        let family = u16::from_be_bytes([*family_high, *family_low]);
        let len: u8 = match family {
            0 if *prefix_len == 0 => 0,
            1 => 4,
            2 => 16,
            _ => return Err(Unreadable::FAMILY),
        };
        if len > 0 && (*prefix_len > len * 8 || *scope > len * 8) {
            return Err(Unreadable::NETMASK);
        }
        let mut address = address.to_vec();
        address.resize(len.into(), 0);
        Ok(Self { family, prefix_len: *prefix_len, scope: 0, address })
    }

    /// Returns the address; `None` for an unknown client.
    pub(crate) fn address(&self) -> Option<IpAddr> {
        let four = <[u8; 4]>::try_from(&*self.address).map(IpAddr::from);
        four.or_else(|_| <[u8; 16]>::try_from(&*self.address).map(IpAddr::from)).ok()
    }

    /// Returns the option of an answer, which may hold for this network only.
    pub(crate) fn answered(&self, is_specific: bool) -> Self {
        Self { scope: if is_specific { self.prefix_len } else { 0 }, ..self.clone() }
    }

    /// Writes the option. The address has only the bytes that the prefix needs.
    pub(crate) fn write(&self, to: &mut Vec<u8>) {
        let whole = self.prefix_len.div_ceil(8);
        to.extend(ADDRESS_OPTION.to_be_bytes());
        to.extend((4 + u16::from(whole)).to_be_bytes());
        to.extend(self.family.to_be_bytes());
        to.extend([self.prefix_len, self.scope]);
        let kept = self.address.iter().zip(0..whole).map(|(byte, at)| {
            let bits = self.prefix_len.saturating_sub(at * 8).min(8);
            byte & !(0xFF_u16 >> bits) as u8
        });
        to.extend(kept);
    }
}

impl Edns {
    /// Reads the options of one record.
    ///
    /// # Errors
    /// They are cut, or an option that Go's library knows is invalid.
    pub(crate) fn read(udp_size: u16, mut options: &[u8]) -> Result<Self, Unreadable> {
        let mut edns = Self { udp_size, subnet: None };
        while !options.is_empty() {
            let [code_high, code_low, len_high, len_low, rest @ ..] = options else { return Err(Unreadable::OPT) };
            let code = u16::from_be_bytes([*code_high, *code_low]);
            let len = usize::from(u16::from_be_bytes([*len_high, *len_low]));
            let (data, rest) = rest.split_at_checked(len).ok_or(Unreadable::OPT)?;
            check_option(code, data)?;
            if code == ADDRESS_OPTION {
                let subnet = Subnet::read(data)?;
                edns.subnet.get_or_insert(subnet);
            }
            options = rest;
        }
        Ok(edns)
    }
}

/// Checks an option as Go's library does; options that it does not know pass.
fn check_option(code: u16, data: &[u8]) -> Result<(), Unreadable> {
    let fits = match (code, data.len()) {
        (1, len) => len >= 18,
        (2, len) => len == 4 || len == 8,
        (9, len) => len == 0 || len >= 4,
        (11, 0 | 2) => true,
        (11, len) => return Err(Unreadable::keepalive(len)),
        (15, len) => len >= 2,
        _ => true,
    };
    if fits { Ok(()) } else { Err(Unreadable::BUFFER) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn option(code: u16, data: &[u8]) -> Vec<u8> {
        let mut bytes = code.to_be_bytes().to_vec();
        bytes.extend((data.len() as u16).to_be_bytes());
        bytes.extend(data);
        bytes
    }

    #[test]
    fn options_are_checked_as_go_checks_them() {
        let table: &[(u16, &[u8], Option<Unreadable>)] = &[
            (1, &[0; 17], Some(Unreadable::BUFFER)),
            (1, &[0; 18], None),
            (2, &[0; 5], Some(Unreadable::BUFFER)),
            (2, &[0; 8], None),
            (8, &[0, 0, 1, 0], Some(Unreadable::FAMILY)),
            (8, &[0, 0, 0, 0], None),
            (8, &[0, 1, 33, 0], Some(Unreadable::NETMASK)),
            (8, &[0, 1, 24, 33], Some(Unreadable::NETMASK)),
            (8, &[0, 3, 0, 0], Some(Unreadable::FAMILY)),
            (8, &[0, 1, 24], Some(Unreadable::BUFFER)),
            (9, &[], None),
            (9, &[0; 3], Some(Unreadable::BUFFER)),
            (11, &[0; 3], Some(Unreadable::keepalive(3))),
            (15, &[0], Some(Unreadable::BUFFER)),
            (65001, &[1, 2, 3], None),
        ];
        for (code, data, expected) in table {
            assert_eq!(Edns::read(512, &option(*code, data)).err(), *expected, "{code} {data:?}");
        }
        assert_eq!(Edns::read(512, &[0, 8, 0, 9, 0]), Err(Unreadable::OPT), "longer than what is there");
        assert_eq!(Edns::read(512, &[0, 8, 0]), Err(Unreadable::OPT), "cut");
    }

    #[test]
    fn a_network_comes_back_without_the_bits_of_hosts() {
        let table: &[(&[u8], &[u8])] = &[
            (&[0, 1, 20, 0, 10, 1, 255, 9], &[0, 1, 20, 0, 10, 1, 0xF0]),
            (&[0, 1, 32, 7, 10, 1, 2, 3], &[0, 1, 32, 0, 10, 1, 2, 3]),
            (&[0, 1, 24, 0, 10], &[0, 1, 24, 0, 10, 0, 0]),
            (&[0, 2, 9, 0, 0xFF, 0xFF], &[0, 2, 9, 0, 0xFF, 0x80]),
            (&[0, 0, 0, 0], &[0, 0, 0, 0]),
        ];
        for (asked, expected) in table {
            let mut written = Vec::new();
            Subnet::read(asked).unwrap().write(&mut written);
            assert_eq!(written, option(8, expected), "{asked:?}");
        }
    }
}
