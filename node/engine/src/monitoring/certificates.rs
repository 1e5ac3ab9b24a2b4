//! Expiry of the certificates that a node uses.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use der::asn1::{AnyRef, GeneralizedTime, UtcTime};
use der::{DateTime, Decode as _, SliceReader, Tag, Tagged as _};
use rustls::pki_types::CertificateDer;
use tracing::{error, info, warn};

const DAY_S: u64 = 86_400;
/// Number of days before the expiry from which the log has a warning each day.
const WARNING_DAYS: u64 = 14;
/// Interval at which the certificates are compared with the clock.
const CHECK_EVERY: Duration = Duration::from_secs(5);

/// Returns the current certificates for one purpose.
type Source = Arc<dyn Fn() -> Vec<CertificateDer<'static>> + Send + Sync>;

/// Certificates in use, by their purpose. Cheap to clone.
#[derive(Clone, Default)]
pub struct Certificates(Vec<(&'static str, Source)>);

impl Certificates {
    /// Adds a purpose, under its name in logs and metrics.
    pub fn add(
        &mut self,
        name: &'static str,
        source: impl Fn() -> Vec<CertificateDer<'static>> + Send + Sync + 'static,
    ) {
        self.0.push((name, Arc::new(source)));
    }

    /// Returns the earliest expiry for each purpose, or `None` if no date can be read.
    pub(super) fn expiries(&self) -> Vec<(&'static str, Option<DateTime>)> {
        let mut expiries = Vec::new();
        for (name, source) in &self.0 {
            let certificates = source();
            let dates = certificates.iter().filter_map(|der| not_after(der).ok());
            expiries.push((*name, dates.min()));
        }
        expiries
    }

    /// Logs each expiry when it is new, on each of the last days before it, and when it has passed.
    pub async fn log_expiries(self) {
        let mut logged = BTreeMap::new();
        while !self.0.is_empty() {
            let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
            for (certificate, expiry) in self.expiries() {
                let left = expiry.and_then(|expiry| expiry.unix_duration().checked_sub(now));
                let days = left.map(|left| (left.as_secs() / DAY_S).min(WARNING_DAYS));
                if logged.insert(certificate, (expiry, days)) == Some((expiry, days)) {
                    continue;
                }

                let Some(expiry) = expiry else {
                    warn!(certificate, "the expiry of a certificate cannot be read");
                    continue;
                };
                match days {
                    Some(WARNING_DAYS) => info!(certificate, %expiry, "certificate in use"),
                    Some(_) => {
                        warn!(certificate, %expiry, "a certificate expires soon; renew its file");
                    }
                    None => {
                        error!(certificate, %expiry, "a certificate has expired; renew its file");
                    }
                }
            }
            tokio::time::sleep(CHECK_EVERY).await;
        }
    }
}

/// Returns the end of a certificate's validity (RFC 5280, section 4.1).
fn not_after(certificate: &[u8]) -> der::Result<DateTime> {
    fn enter<'a>(reader: &mut SliceReader<'a>) -> der::Result<SliceReader<'a>> {
        SliceReader::new(AnyRef::decode(reader)?.value())
    }

    let mut certificate = enter(&mut SliceReader::new(certificate)?)?;
    let mut fields = enter(&mut certificate)?;
    if Tag::peek(&fields)?.is_context_specific() {
        let _version = AnyRef::decode(&mut fields)?;
    }
    let _serial_number = AnyRef::decode(&mut fields)?;
    let _algorithm = AnyRef::decode(&mut fields)?;
    let _issuer = AnyRef::decode(&mut fields)?;

    let mut validity = enter(&mut fields)?;
    let _not_before = AnyRef::decode(&mut validity)?;
    let not_after = AnyRef::decode(&mut validity)?;
    if not_after.tag() == Tag::UtcTime {
        return Ok(not_after.decode_as::<UtcTime>()?.to_date_time());
    }
    Ok(not_after.decode_as::<GeneralizedTime>()?.to_date_time())
}
