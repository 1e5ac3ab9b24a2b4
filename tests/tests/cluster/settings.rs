//! Settings of a node from its environment, checked by the program itself.

use quorun_tests::program;

/// Runs `quorun serve --check` with these variables. Returns whether they are valid, and the
/// output.
fn check(variables: &[(&str, &str)]) -> (bool, String) {
    let output = std::process::Command::new(program::quorun())
        .args(["serve", "--check"])
        .env_clear()
        .env("QUORUN_EXECUTOR", "Process")
        .envs(variables.iter().copied())
        .output()
        .expect("quorun");
    let said = [output.stdout, output.stderr].concat();
    (
        output.status.success(),
        String::from_utf8_lossy(&said).into_owned(),
    )
}

const LISTED: [(&str, &str); 2] = [
    ("QUORUN_ID", "1"),
    ("QUORUN_PEERS", "1=localhost:7000,2=b:7000"),
];

#[test]
fn peer_port_beyond_loopback_needs_a_secret() {
    let directory = tempfile::tempdir().expect("a directory");
    let secret = format!("{}/secret", directory.path().display());
    std::fs::write(&secret, "s".repeat(32)).expect("a file");
    for public in [
        ("QUORUN_PEERS", "1=a:7000,2=b:7000"),
        ("QUORUN_PEER", "0.0.0.0:7000"),
    ] {
        let variables = [LISTED[0], LISTED[1], public, ("QUORUN_OPEN", "true")];
        let (is_valid, said) = check(&variables);
        assert!(
            !is_valid && said.contains("--cluster-secret-file"),
            "{said}"
        );
        let with_secret = [("QUORUN_CLUSTER_SECRET_FILE", &*secret)];
        let (is_valid, said) = check(&[&variables[..], &with_secret].concat());
        assert!(is_valid, "{said}");
    }
}

#[test]
fn empty_variables_count_as_not_set() {
    let joining = [
        ("QUORUN_ID", ""),
        ("QUORUN_PEERS", ""),
        ("QUORUN_CLUSTER", ""),
        ("QUORUN_SLOTS", ""),
        ("QUORUN_OPEN", ""),
        ("QUORUN_CONFIG", ""),
        ("QUORUN_JOIN", "http://a:8080"),
        ("QUORUN_PEER", "127.0.0.1:7000"),
    ];
    assert_eq!(
        check(&joining),
        (true, "the settings are valid\n".to_owned())
    );
}

#[test]
fn wrong_and_unknown_variables_are_named() {
    for (name, value, words) in [
        ("QUORUN_SLOTS", "many", "'many' for '--slots"),
        ("QUORUN_LOG", "a=b=c", "a=b=c"),
        ("QUORUN_TOKENS", "/missing", "/missing"),
        (
            "QUORUN_MAX_WALL",
            "1000",
            "did you mean QUORUN_MAX_WALL_MS?",
        ),
        ("QUORUN_ADVERTISE_HTTP", "a:99999", "--advertise-http"),
        ("QUORUN_ADVERTISE_HTTP", "[::1]:0", "--advertise-http"),
        ("QUORUN_ADVERTISE_HTTP", "http://a:x/", "--advertise-http"),
        ("QUORUN_ADVERTISE_HTTP", "[::1]:65535", "are valid"),
        ("QUORUN_ADVERTISE_HTTP", "[::1]", "are valid"),
        ("QUORUN_ADVERTISE_HTTP", "https://a/b", "are valid"),
        ("QUORUN_URL", "http://a", "the settings are valid"),
        ("QUORUN_OPEN", "Yes", "the settings are valid"),
    ] {
        let variables = [LISTED[0], LISTED[1], (name, value)];
        let (valid, said) = check(&variables);
        assert!(said.contains(words), "{name}: {said}");
        assert_eq!(valid, words.contains("valid"), "{name}: {said}");
    }
}

#[test]
fn check_rejects_what_would_stop_the_node() {
    let directory = tempfile::tempdir().expect("a directory");
    let path = |name: &str| format!("{}/{name}", directory.path().display());
    std::fs::write(path("config.json"), r#"{"currentContext": "other"}"#).expect("a file");
    std::fs::create_dir(path("store")).expect("a directory");
    let data = path("data");
    let audit_log = path("data/audit");
    let secret = path("secrets/cluster");
    let store = format!("file://{}", path("store"));
    let valid = [
        LISTED[0],
        LISTED[1],
        ("QUORUN_EXECUTOR", "docker"),
        ("QUORUN_DATA", &data),
        ("QUORUN_AUDIT_LOG", &audit_log),
        ("QUORUN_FILE_STORE", &store),
        ("QUORUN_CLUSTER_SECRET_FILE", &secret),
        ("QUORUN_CLUSTER_SECRET_CREATE", "true"),
        ("DOCKER_CONFIG", &data),
    ];
    let (is_valid, output) = check(&valid);
    assert!(is_valid, "{output}");
    let count = |name| std::fs::read_dir(path(name)).expect("a directory").count();
    assert_eq!((count(""), count("store")), (2, 0), "nothing is created");

    // All the other mistakes are found before this one.
    std::fs::write(path("store/quorun-cluster"), "0".repeat(32)).expect("a file");
    std::os::unix::fs::symlink("none/data", path("link")).expect("a link");
    for (name, value, words) in [
        ("QUORUN_FILE_STORE", &*store, "has the files of cluster"),
        ("DOCKER_CONFIG", &path(""), "\"other\" does not exist"),
        ("DOCKER_HOST", "nonsense", "DOCKER_HOST"),
        ("QUORUN_DATA", &path("link"), "--data"),
        ("QUORUN_AUDIT_LOG", &path("none/audit"), "--audit-log"),
        ("QUORUN_AUDIT_LOG", &data, "--audit-log"),
        ("QUORUN_CLUSTER_SECRET_FILE", &path("link/a"), "-create"),
        ("QUORUN_HTTP", "127.0.0.1:7000", "different ports"),
        ("QUORUN_PEER", "[fe80::1]:7000", "cannot listen"),
        ("QUORUN_PEERS", "1=a:7000,2=::1:7000", "peer address"),
        ("QUORUN_JOIN", "http://a b", "--join"),
        ("QUORUN_ELECTION_MS", &u64::MAX.to_string(), "election"),
    ] {
        let (is_valid, output) = check(&[&valid[..], &[(name, value)]].concat());
        assert!(!is_valid && output.contains(words), "{name}: {output}");
    }
}
