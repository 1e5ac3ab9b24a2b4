//! Hosts that jobs ask for and that operators allow.

use std::fmt;
use std::str::FromStr;

use url::Host;

/// Ports of a pattern that names none.
const WEB_PORTS: [u16; 2] = [80, 443];

/// Maximum length of a pattern, in bytes. Names of hosts are shorter.
const MAX_LENGTH: usize = 300;

/// Pattern for hosts:
///
/// | pattern | hosts |
/// | --- | --- |
/// | `pypi.org` | this one |
/// | `*.example.com` | all names that end with `.example.com` |
/// | `*` | all |
/// | `10.1.2.3`, `[2001:db8::1]` | this address |
///
/// With a port, as in `pypi.org:8080`, it covers only that one, and otherwise the ports 80 and 443.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostPattern {
    name: NamePattern,
    port: Option<u16>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum NamePattern {
    All,
    /// The names that end with a dot and this one.
    Below(String),
    One(String),
}

/// Error for a text that is no pattern.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("should be a host such as pypi.org, *.example.com or host:8080, without a scheme or path")]
pub struct NotAHost;

/// Returns a host in the form in which it is compared: in lower case, without a final dot, and with
/// addresses in their usual notation.
#[must_use]
pub fn canonical(host: &str) -> Option<String> {
    let host = Host::parse(host.strip_suffix('.').unwrap_or(host)).ok()?;
    let text = host.to_string();
    (!text.is_empty() && !text.contains('*')).then_some(text)
}

impl FromStr for HostPattern {
    type Err = NotAHost;

    fn from_str(text: &str) -> Result<Self, NotAHost> {
        if text.len() > MAX_LENGTH {
            return Err(NotAHost);
        }
        let (host, port) = match text.rsplit_once(':') {
            // An address of version 6 has colons, too.
            Some((host, port)) if !port.ends_with(']') => {
                let is_number = port.bytes().all(|byte| byte.is_ascii_digit());
                let port = port
                    .parse::<u16>()
                    .ok()
                    .filter(|port| *port > 0 && is_number);
                (host, Some(port.ok_or(NotAHost)?))
            }
            _ => (text, None),
        };
        let name = if host == "*" {
            NamePattern::All
        } else if let Some(parent) = host.strip_prefix("*.") {
            let parent = canonical(parent).ok_or(NotAHost)?;
            if !matches!(Host::parse(&parent), Ok(Host::Domain(_))) {
                return Err(NotAHost);
            }
            NamePattern::Below(parent)
        } else {
            NamePattern::One(canonical(host).ok_or(NotAHost)?)
        };
        Ok(Self { name, port })
    }
}

impl fmt::Display for HostPattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.name {
            NamePattern::All => f.write_str("*")?,
            NamePattern::Below(parent) => write!(f, "*.{parent}")?,
            NamePattern::One(name) => f.write_str(name)?,
        }
        self.port.map_or(Ok(()), |port| write!(f, ":{port}"))
    }
}

impl HostPattern {
    /// Returns whether the pattern covers a port of a [`canonical`] host.
    #[must_use]
    pub fn matches(&self, host: &str, port: u16) -> bool {
        self.ports().contains(&port) && self.name.covers_name(host)
    }

    /// Returns the ports that the pattern covers.
    #[must_use]
    pub const fn ports(&self) -> &[u16] {
        match &self.port {
            Some(port) => std::slice::from_ref(port),
            None => &WEB_PORTS,
        }
    }

    /// Returns a port of a [`canonical`] host that the pattern covers, if there is one.
    #[must_use]
    pub fn port_of(&self, host: &str) -> Option<u16> {
        let port = self.port.unwrap_or(WEB_PORTS[0]);
        self.name.covers_name(host).then_some(port)
    }

    /// Returns whether the pattern names this [`canonical`] host, with any port and no wildcard.
    #[must_use]
    pub fn names(&self, host: &str) -> bool {
        matches!(&self.name, NamePattern::One(name) if name == host)
    }

    /// Returns whether the pattern covers all hosts, with any port.
    #[must_use]
    pub fn is_any_host(&self) -> bool {
        self.name == NamePattern::All
    }

    /// Returns whether the pattern covers everything that the other one covers.
    #[must_use]
    pub fn covers(&self, other: &Self) -> bool {
        let is_port = match (self.port, other.port) {
            (own, port) if own == port => true,
            (None, Some(port)) => WEB_PORTS.contains(&port),
            _ => false,
        };
        let is_name = match (&self.name, &other.name) {
            (own, other) if own == other => true,
            (own, NamePattern::One(name)) => own.covers_name(name),
            (NamePattern::All, _) => true,
            (NamePattern::Below(_), NamePattern::Below(parent)) => self.name.covers_name(parent),
            _ => false,
        };
        is_port && is_name
    }
}

impl NamePattern {
    fn covers_name(&self, host: &str) -> bool {
        match self {
            Self::All => true,
            Self::Below(parent) => host
                .strip_suffix(parent)
                .is_some_and(|rest| rest.len() > 1 && rest.ends_with('.')),
            Self::One(name) => name == host,
        }
    }
}

/// Parses a list with commas between the patterns.
///
/// # Errors
/// Returns the first text that is no pattern.
pub fn parse_list(text: &str) -> Result<Vec<HostPattern>, (String, NotAHost)> {
    let words = text.split(',').map(str::trim).filter(|w| !w.is_empty());
    words
        .map(|word| word.parse().map_err(|error| (word.to_owned(), error)))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pattern(text: &str) -> HostPattern {
        text.parse().unwrap()
    }

    #[test]
    fn patterns_have_one_form() {
        for (text, form) in [
            ("PyPI.org.", "pypi.org"),
            ("*.Example.com:8080", "*.example.com:8080"),
            ("*", "*"),
            ("*:1", "*:1"),
            ("127.1:80", "127.0.0.1:80"),
            ("0x7f.1", "127.0.0.1"),
            ("[::0001]", "[::1]"),
            ("[::1]:8080", "[::1]:8080"),
            ("bücher.example", "xn--bcher-kva.example"),
        ] {
            assert_eq!(pattern(text).to_string(), form);
            assert_eq!(pattern(form), pattern(text));
        }
        for text in [
            "",
            ".",
            "*.",
            "*x.org",
            "a.*.org",
            "*.*",
            "*.1.2.3.4",
            "https://pypi.org",
            "pypi.org/simple",
            "user@host",
            "host:",
            "host:0",
            "host:+80",
            "host:65536",
            "::1",
            "a b",
            "a\nb",
            &"a".repeat(301),
        ] {
            assert_eq!(text.parse::<HostPattern>(), Err(NotAHost), "{text:?}");
        }
        assert_eq!(parse_list(" a.org, *.b.org ,").unwrap().len(), 2);
        assert_eq!(parse_list("a.org,b/").unwrap_err().0, "b/");
    }

    #[test]
    fn patterns_match_hosts_and_ports() {
        for (text, host, port, is_match) in [
            ("pypi.org", "pypi.org", 443, true),
            ("pypi.org", "pypi.org", 80, true),
            ("pypi.org", "pypi.org", 22, false),
            ("pypi.org", "files.pypi.org", 443, false),
            ("pypi.org", "xpypi.org", 443, false),
            ("pypi.org:22", "pypi.org", 22, true),
            ("pypi.org:22", "pypi.org", 443, false),
            ("*.b.org", "a.b.org", 443, true),
            ("*.b.org", "x.a.b.org", 443, true),
            ("*.b.org", "b.org", 443, false),
            ("*.b.org", "ab.org", 443, false),
            ("*.b.org", "b.org.evil.org", 443, false),
            ("*", "anything", 80, true),
            ("*", "anything", 25, false),
            ("[::1]:5", "[::1]", 5, true),
        ] {
            assert_eq!(
                pattern(text).matches(host, port),
                is_match,
                "{text} {host} {port}"
            );
        }
    }

    #[test]
    fn patterns_cover_narrower_ones() {
        for (wide, narrow, covers) in [
            ("pypi.org", "pypi.org", true),
            ("pypi.org", "pypi.org:443", true),
            ("pypi.org:443", "pypi.org", false),
            ("pypi.org", "pypi.org:8080", false),
            ("pypi.org", "*.pypi.org", false),
            ("*.b.org", "a.b.org", true),
            ("*.b.org", "*.b.org", true),
            ("*.b.org", "*.a.b.org", true),
            ("*.a.b.org", "*.b.org", false),
            ("*.b.org", "b.org", false),
            ("*.b.org", "*", false),
            ("*", "*.b.org", true),
            ("*", "*", true),
            ("*", "b.org:8080", false),
            ("*:8080", "b.org:8080", true),
            ("b.org", "*.b.org", false),
        ] {
            assert_eq!(
                pattern(wide).covers(&pattern(narrow)),
                covers,
                "{wide} {narrow}"
            );
        }
    }
}
