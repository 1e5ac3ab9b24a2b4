//! Lists of cores, as Linux writes them.

use std::collections::BTreeSet;
use std::str::FromStr;

use anyhow::ensure;
use quorun_model::Executor;
use quorun_sandbox::ContainerEngine;
use quorun_sandbox::backend::Tools;

/// Number of cores that a list can name.
const MOST: u32 = 1024;

/// Numbers of cores, in order.
#[derive(Clone, Debug, Default)]
pub struct Cores(pub Vec<u32>);

impl Cores {
    /// Returns the number of slots of a node with these cores and settings.
    pub fn slots(&self, slots: Option<u32>, executor: Executor) -> anyhow::Result<u32> {
        let count = u32::try_from(self.0.len())?;
        ensure!(
            quorun_sandbox::driver(executor).tools == Tools::Images,
            "--cores needs --executor docker"
        );
        ensure!(
            slots.is_none_or(|slots| slots == count),
            "--cores makes the number of slots {count}; leave --slots out"
        );
        // Another engine may be on another host.
        if ContainerEngine::is_at_usual_socket()
            && let Ok(online) = std::fs::read_to_string("/sys/devices/system/cpu/online")
            && let Ok(Self(cores)) = online.parse()
        {
            ensure!(
                self.0.iter().all(|core| cores.contains(core)),
                "--cores: this host has only {}",
                online.trim()
            );
        }
        Ok(count)
    }
}

impl FromStr for Cores {
    type Err = String;

    fn from_str(list: &str) -> Result<Self, String> {
        let mut cores = BTreeSet::new();
        for range in list.split(',') {
            let (first, last) = range.split_once('-').unwrap_or((range, range));
            match (first.trim().parse::<u32>(), last.trim().parse()) {
                (Ok(first), Ok(last)) if first <= last && last < MOST => cores.extend(first..=last),
                _ => {
                    return Err(format!(
                        "{range:?} should be the number of a core below {MOST}, or a range such as 2-5"
                    ));
                }
            }
        }
        Ok(Self(cores.into_iter().collect()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_core_is_rejected() {
        let slots = |core| Cores(vec![core]).slots(None, Executor::Docker);
        assert_eq!(slots(0).unwrap(), 1);
        assert_eq!(slots(MOST).is_ok(), !ContainerEngine::is_at_usual_socket());
    }

    #[test]
    fn lists_are_read() {
        assert_eq!("8, 2-4,3\n".parse::<Cores>().unwrap().0, [2, 3, 4, 8]);
        for wrong in ["", "5-2", "1,", "-1", "all", "0-4294967295"] {
            assert!(wrong.parse::<Cores>().is_err(), "{wrong}");
        }
    }
}
