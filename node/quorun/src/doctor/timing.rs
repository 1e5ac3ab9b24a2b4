//! Finds the settings of a host that make the times of programs vary.

use std::path::Path;

use anyhow::{Context as _, bail};

use crate::cores::Cores;

const CPU: &str = "sys/devices/system/cpu";

/// Files of the kernel, each with a word that shows a cause, the cause, and the value that removes it.
const SWITCHES: [(&str, &str, &str, &str); 4] = [
    (
        "sys/devices/system/cpu/intel_pstate/no_turbo",
        "0",
        "Turbo boost makes a core faster while others are idle.",
        "1",
    ),
    (
        "sys/devices/system/cpu/cpufreq/boost",
        "1",
        "Frequency boost makes a core faster while others are idle.",
        "0",
    ),
    (
        "sys/kernel/mm/transparent_hugepage/enabled",
        "[always]",
        "Programs get huge pages only while some are free, which changes their time and memory.",
        "never",
    ),
    (
        "proc/sys/kernel/randomize_va_space",
        "2",
        "Random addresses change what fits into the caches. They also protect the host against attacks.",
        "0",
    ),
];

/// Returns each cause with its remedy.
pub(super) fn causes(root: &Path, pinned: Option<&Cores>) -> anyhow::Result<Vec<(String, String)>> {
    let read = |path: &str| std::fs::read_to_string(root.join(path)).unwrap_or_default();
    let has = |path: &str, word| read(path).split_whitespace().any(|found| found == word);
    let list = |name: &str| {
        read(&format!("{CPU}/{name}"))
            .parse()
            .ok()
            .map(|Cores(cores)| cores)
    };
    let online =
        list("online").with_context(|| format!("/{CPU}/online does not list the cores"))?;
    let cores = pinned.map_or(&online, |pinned| &pinned.0);
    if let Some(core) = cores.iter().find(|core| !online.contains(core)) {
        bail!("--cores: this host has no core {core}");
    }
    let mut found = Vec::new();
    let mut check = |applies, cause: &str, remedy: &str| {
        if applies {
            found.push((cause.to_owned(), remedy.to_owned()));
        }
    };
    check(
        pinned.is_none(),
        "Programs move between cores, and share them.",
        "Start the node with --cores.",
    );
    let isolated = list("isolated").unwrap_or_default();
    check(
        cores.iter().any(|core| !isolated.contains(core)),
        "The node and other processes use the cores of programs.",
        "Leave a core out of --cores, and name the others in isolcpus= on the kernel's command line.",
    );
    check(
        cores
            .iter()
            .filter_map(|core| list(&format!("cpu{core}/topology/thread_siblings_list")))
            .any(|siblings| siblings.len() > 1),
        "Cores are threads that share a physical core.",
        &format!("echo off > /{CPU}/smt/control"),
    );
    let of_each = |name| {
        cores
            .iter()
            .map(|core| read(&format!("{CPU}/cpu{core}/{name}")))
            .collect::<Vec<_>>()
    };
    check(
        of_each("cpufreq/scaling_governor")
            .iter()
            .any(|name| !["", "performance"].contains(&name.trim())),
        "The frequency of cores follows their load.",
        "cpupower frequency-set --governor performance",
    );
    check(
        of_each("cpufreq/cpuinfo_max_freq")
            .windows(2)
            .any(|pair| pair[0] != pair[1]),
        "Some cores are faster than others.",
        "Give --cores only one kind; lscpu --extended lists them.",
    );
    for (path, word, cause, value) in SWITCHES {
        check(has(path, word), cause, &format!("echo {value} > /{path}"));
    }
    check(
        read("proc/swaps").lines().count() > 1,
        "Memory can be moved to swap space.",
        "swapoff --all",
    );
    check(
        has("proc/cpuinfo", "hypervisor"),
        "This is a virtual machine: other guests share its caches, and the settings of its host cannot be seen.",
        "Judge on a host of your own, or rent dedicated cores.",
    );
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_cause_has_its_remedy() {
        let root = tempfile::tempdir().unwrap();
        let write = |name: &str, text| {
            let path = root.path().join(CPU).join(name);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, text).unwrap();
        };
        let found = |list: &str| causes(root.path(), list.parse().ok().as_ref());
        write("online", "0-3\n");
        write("isolated", "2-3\n");
        write("cpu0/cpufreq/scaling_governor", "powersave\n");
        assert_eq!(found("2-3").unwrap(), []);
        assert_eq!(found("").unwrap().len(), 3);
        assert!(found("4").unwrap_err().to_string().contains("no core 4"));
        for (name, text, remedy) in [
            ("isolated", "\n", "isolcpus"),
            ("cpu3/topology/thread_siblings_list", "1,3\n", "smt/control"),
            ("cpu2/cpufreq/scaling_governor", "schedutil\n", "--governor"),
            ("cpu2/cpufreq/cpuinfo_max_freq", "5000000\n", "one kind"),
            ("intel_pstate/no_turbo", "0\n", "echo 1 >"),
        ] {
            write(name, text);
            assert!(
                found("2-3").unwrap().last().unwrap().1.contains(remedy),
                "{name}"
            );
        }
    }
}
