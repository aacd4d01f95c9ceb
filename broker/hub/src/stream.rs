//! A byte stream of any transport.

use tokio::io::{AsyncRead, AsyncWrite};

/// A stream between two servers, encrypted or not.
pub trait AsyncStream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<S: AsyncRead + AsyncWrite + Unpin + Send> AsyncStream for S {}
