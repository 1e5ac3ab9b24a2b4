//! Signature of a delivery. It lets the receiver verify that the delivery comes from this cluster,
//! and when it was signed.

use hmac::{Hmac, KeyInit as _, Mac as _};
use sha2::Sha256;

/// Returns `t=<Unix seconds>,v1=<hex of HMAC-SHA256 over "t.body">`.
pub fn signature(secret: &str, time_s: u64, body: &[u8]) -> String {
    let mut text = format!("t={time_s},v1=");
    // HMAC accepts keys of any length.
    if let Ok(mut mac) = Hmac::<Sha256>::new_from_slice(secret.as_bytes()) {
        mac.update(time_s.to_string().as_bytes());
        mac.update(b".");
        mac.update(body);
        text += &hex::encode(mac.finalize().into_bytes());
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_is_what_openssl_computes() {
        // printf '1700000000.{"a":1}' | openssl dgst -sha256 -hmac secret
        let expected =
            "t=1700000000,v1=49f24e537407743fa4a0242bb63b94b9a47ee99cbbe071ccd8a22550ae411686";
        assert_eq!(signature("secret", 1_700_000_000, b"{\"a\":1}"), expected);
    }
}
