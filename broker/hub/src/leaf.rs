//! Leafnodes.

mod options;

pub use self::options::{
    ClientTls, HttpProxy, LeafListener, LeafOptions, LeafRemote, LeafUrl, Proof, RemoteTerms,
    Signer,
};
