//! Classifies IP addresses as public, private or link-local.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// The class of an IP address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum AddressRange {
    /// The internet.
    Public,
    /// This machine, a local network, or a range that the internet does not route.
    Private,
    /// Link-local addresses, and those at which cloud providers serve metadata and credentials.
    LinkLocal,
}

impl AddressRange {
    pub(super) fn of(address: IpAddr) -> Self {
        match address {
            IpAddr::V4(address) => Self::of_v4(address),
            IpAddr::V6(address) => Self::of_v6(address),
        }
    }

    fn of_v4(address: Ipv4Addr) -> Self {
        match address.octets() {
            // The last two are the metadata services of Alibaba Cloud and Azure.
            [169, 254, ..] | [100, 100, 100, 200] | [168, 63, 129, 16] => Self::LinkLocal,
            [0 | 10 | 127 | 224..=255, ..]
            | [100, 64..=127, ..]
            | [172, 16..=31, ..]
            | [192, 168, ..]
            | [192, 0, 0, _]
            | [198, 18..=19, ..] => Self::Private,
            _ => Self::Public,
        }
    }

    fn of_v6(address: Ipv6Addr) -> Self {
        match address.segments() {
            // Forms that carry an IPv4 address: compatible (with `::` and `::1`), mapped, NAT64 and 6to4.
            [0, 0, 0, 0, 0, 0 | 0xffff, high, low]
            | [0x64, 0xff9b, 0, 0, 0, 0, high, low]
            | [0x2002, high, low, ..] => Self::of_v4(Ipv4Addr::from(u32::from(high) << 16 | u32::from(low))),
            // The last two are the metadata services of AWS and Google Cloud.
            [0xfe80..=0xfebf, ..] | [0xfd00, 0xec2, ..] | [0xfd20, 0xce, ..] => Self::LinkLocal,
            [0x2000..=0x3fff, ..] => Self::Public,
            _ => Self::Private,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{AddressRange::*, *};

    #[test]
    fn addresses_fall_into_their_ranges() {
        for (range, addresses) in [
            (
                Public,
                "203.0.113.7 172.32.0.1 100.128.0.1 2001:db8::1 ::ffff:203.0.113.7 64:ff9b::203.0.113.7",
            ),
            (
                Private,
                "127.0.0.1 0.0.0.0 10.1.2.3 172.31.0.1 192.168.0.1 100.64.0.1 224.0.0.1 255.255.255.255",
            ),
            (Private, ":: ::1 fc00::1 ff02::1 ::ffff:127.0.0.1 64:ff9b::10.0.0.1 2002:c0a8:1::"),
            (LinkLocal, "169.254.0.1 fe80::1 ::ffff:169.254.0.1 fd00:ec2::1 100.100.100.200"),
        ] {
            for address in addresses.split(' ') {
                assert_eq!(AddressRange::of(address.parse().unwrap()), range, "{address}");
            }
        }
    }
}
