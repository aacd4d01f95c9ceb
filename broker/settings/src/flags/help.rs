//! The texts of `--help` and `--help_tls`.

use std::fmt::Write;

use super::table::{Definition, SECTIONS};

/// Where the explanations start.
const COLUMN: usize = 34;

/// The text of `--help`. `program` is the name it was started by.
pub fn help(program: &str) -> String {
    let mut text = format!("Usage: {program} [FLAGS]\n");
    for (title, definitions) in SECTIONS {
        // Writing to a string does not fail.
        let _ = write!(text, "\n{title}:\n");
        for definition in *definitions {
            let (names, help) = (spelling(definition), definition.help);
            let _ = writeln!(text, "  {names:COLUMN$}  {help}");
        }
    }
    text
}

/// Short names have one dash, long ones two. Both are understood with either.
fn spelling(definition: &Definition) -> String {
    let names: Vec<String> = definition
        .names
        .iter()
        .map(|name| {
            if name.len() < 4 && *name != "log" {
                format!("-{name}")
            } else {
                format!("--{name}")
            }
        })
        .collect();
    format!("{} {}", names.join(", "), definition.value)
        .trim_end()
        .to_owned()
}

/// The text of `--help_tls`.
pub fn help_tls() -> &'static str {
    "A tls block of the configuration file, with its defaults:

    tls {
      cert_file: \"server-cert.pem\"        # and key_file, or certs: [{cert_file, key_file}, ...]
      key_file: \"server-key.pem\"
      ca_file: \"ca.pem\"                   # CAs for verifying clients
      verify: false                       # require client certificates (mTLS)
      verify_and_map: false               # also map the certificate to a user
      pinned_certs: []                    # SHA-256 of accepted public keys, in hex
      timeout: \"2s\"                       # handshake timeout
      handshake_first: false              # true, auto or a duration: TLS before INFO
      min_version: \"1.2\"                  # or 1.3
      cipher_suites: [\"TLS_AES_128_GCM_SHA256\", ...]
      curve_preferences: [\"X25519MLKEM768\", \"X25519\", \"CurveP256\", ...]
      connection_rate_limit: 0            # handshakes per second, 0 for no limit
    }
"
}
