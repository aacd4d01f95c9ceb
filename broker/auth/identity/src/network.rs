//! Networks in CIDR notation.

use ipnet::IpNet;

/// Reads `10.0.0.0/8` as Go does. `IpNet`'s own parser differs: it accepts `010.0.0.0/8` and refuses `10.0.0.0/008`.
pub(crate) fn parse(text: &str) -> Option<IpNet> {
    let (address, bits) = text.split_once('/')?;
    if bits.starts_with('+') {
        return None;
    }
    IpNet::new(address.parse().ok()?, bits.parse().ok()?).ok()
}
