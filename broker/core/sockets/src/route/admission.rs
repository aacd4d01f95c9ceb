//! Authentication of cluster peers, and the credentials that this server presents to them.

use identity::authenticator::is_bcrypt;

use super::Routes;
use crate::login::servers::Rules;

impl Routes {
    /// Whether an inbound server is authorized, by its certificates or by its credentials.
    pub(super) async fn admits(&self, certificates: &[Vec<u8>], user: &str, pass: &str) -> bool {
        let Some(cluster) = self.options() else {
            return false;
        };
        let rules = Rules {
            tls: cluster.tls.as_ref(),
            admits: cluster.admits.as_ref(),
            user: cluster.user.as_ref(),
        };
        self.passwords.admit(rules, certificates, user, pass).await
    }

    /// Whether the certificates of a connected server are still accepted.
    pub(super) fn accepts_certificates(&self, certificates: &[Vec<u8>]) -> bool {
        let tls = self.options().and_then(|cluster| cluster.tls.clone());
        tls.is_none_or(|tls| (tls.accepts)(certificates))
    }

    /// The user and password for the server at this address: those of its URL, or else the cluster's own. If only a
    /// hash of that password is configured, those of any other URL are used.
    pub(super) fn credentials_for(&self, address: &str) -> (String, String) {
        let own = self.options().and_then(|cluster| cluster.user.clone());
        let own = own.filter(|(_, password)| !is_bcrypt(password));
        let table = self.table.lock();
        let from_url = table.dialled.get(address).and_then(|url| url.user.clone());
        let from_other_urls = || table.dialled.values().find_map(|url| url.user.clone());
        from_url
            .or(own)
            .or_else(from_other_urls)
            .unwrap_or_default()
    }
}
