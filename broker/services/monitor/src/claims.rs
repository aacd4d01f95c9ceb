//! Decodes JWT claims for display, without validating them.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde_json::Value;

/// The claims in a token, or `None` if it is malformed.
pub fn claims(token: &str) -> Option<Value> {
    let encoded = token.split('.').nth(1)?;
    let decoded = URL_SAFE_NO_PAD.decode(encoded).ok()?;
    serde_json::from_slice(&decoded).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_middle_of_a_token_is_shown() {
        let claims = |token: &str| claims(token);
        let wanted = serde_json::json!({"iss": "A"});
        assert_eq!(claims("e30.eyJpc3MiOiJBIn0.c2ln"), Some(wanted));
        assert_eq!(claims("no token"), None);
        assert_eq!(claims("a.b"), None);
    }
}
