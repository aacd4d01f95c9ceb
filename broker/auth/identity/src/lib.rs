//! Who may connect, as whom, and what that identity may do.
//!
//! - [`Permissions`]: what a connection may publish, subscribe to and receive.
//! - [`inboxes`]: the subjects of replies, which a restricted user may have to name exactly.
//! - [`Login`]: the outcome of authentication, everything a connection needs to know about itself.
//! - [`Authenticator`]: turns credentials into a login, by configured users or by signed tokens.
//! - [`jwt`]: claims of operators, accounts and users; decoding, verifying and signing them.
//! - [`token`]: tokens of Kubernetes and OpenID Connect providers.
//! - [`nkey`] and [`creds`]: keys, and the file format that hands them to clients; [`xkey`]: keys that
//!   seal messages; [`DistinguishedName`]: names in certificates.
//!
//! This crate has no clock, no files and no sockets: the time, the peer's address and the account
//! claims come from the caller. It must not know connections or streams. Start with [`Login`].

pub mod authenticator;
pub mod comparisons;
pub mod creds;
mod distinguished;
pub mod inboxes;
pub mod jwt;
mod login;
mod network;
pub mod nkey;
mod permissions;
pub mod token;
pub mod xkey;

pub use authenticator::{AccountLookup, Attempt, AuthError, Authenticator, ConnectionKind};
pub use budget::Rates;
pub use creds::Creds;
pub use distinguished::DistinguishedName;
pub use login::{CalloutGrant, Limits, Login, TokenGrant};
pub use permissions::{
    CLIENT_ID, DeliveryRules, MalformedDeny, PermissionRules, Permissions, ResponseRules,
    SubjectRules, UnfitClientId,
};
