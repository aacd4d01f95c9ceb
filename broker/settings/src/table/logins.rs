//! The options of a WebSocket or MQTT listener that decide who its clients are.

use super::tls::maps_users;
use crate::options::{ListenerAuthorization, Tls};

#[derive(PartialEq)]
pub struct Logins {
    /// Without its timeout.
    authorization: ListenerAuthorization,
    no_auth_user: Option<String>,
    maps_users: bool,
}

impl Logins {
    pub fn of(
        authorization: &ListenerAuthorization,
        no_auth_user: &Option<String>,
        tls: &Option<Tls>,
    ) -> Logins {
        Logins {
            authorization: ListenerAuthorization {
                timeout: None,
                ..authorization.clone()
            },
            no_auth_user: no_auth_user.clone(),
            maps_users: maps_users(tls),
        }
    }
}
