//! Tests of building, sending and installing snapshots.

use super::super::snapshot::Contents;
use super::*;

#[test]
fn snapshot_replicates_ledger() {
    let (here, there) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let from = open(here.path());
    let fill: Vec<_> = (0..300)
        .map(|number| submit(number, if number % 40 == 0 { 30_000 } else { 200 }))
        .collect();
    from.apply(vec![entry(0, fill)]).unwrap();
    from.apply(vec![membership_entry(1)]).unwrap();
    // Build several SSTables, with tombstones in the newer ones.
    for index in 2..6 {
        let commands = vec![
            Command::Cancel {
                job: job(index * 40),
            },
            Command::Expire {
                limit: 1,
                keep_bytes: 0,
            },
        ];
        from.apply(vec![entry(index, commands)]).unwrap();
        from.build().unwrap();
    }
    let built = from.current_snapshot().unwrap().unwrap();
    assert_eq!(built.meta.applied, Some(id(5)));

    // The snapshot replaces everything that the other node had.
    let to = open(there.path());
    to.apply(vec![entry(0, vec![submit(9_999, 20_000)])])
        .unwrap();
    to.build().unwrap();
    let meta = built.meta.clone();
    let received = receive(&sent(built), there.path()).unwrap();
    let file = LedgerSnapshot::open_received(received, meta.clone()).unwrap();
    to.install(&file).unwrap();
    let copies = fs::read_dir(snapshot_directory(there.path())).unwrap();
    assert_eq!(copies.count(), 0);
    assert_eq!(to.state(), from.state());
    assert_eq!(raw(&to), raw(&from));
    assert_eq!(hash_of(&to), to.state().1);
    assert_eq!(to.meta(), from.meta());
    let current = to.current_snapshot().unwrap().unwrap();
    assert_eq!(current.meta, meta);

    // Both ledgers continue alike, and the installed one survives a restart.
    for store in [&from, &to] {
        store
            .apply(vec![entry(6, vec![submit(301, 9_000)])])
            .unwrap();
        compact_fully(store);
    }
    assert_eq!(to.state(), from.state());
    to.close();
    let to = open(there.path());
    assert_eq!(to.state(), from.state());
    assert!(to.check().unwrap());
    to.close();
    from.close();
}

#[test]
fn snapshot_is_consistent_during_writes() {
    let (here, there) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let from = open(here.path());
    let fill: Vec<_> = (0..2_000).map(|number| submit(number, 300)).collect();
    from.apply(vec![entry(0, fill)]).unwrap();
    let writing = from.clone();
    // Each snapshot begins within its own stretch of the writes, whichever thread is faster.
    let (begin_snapshot, snapshots) = std::sync::mpsc::sync_channel(0);
    let states = std::thread::spawn(move || {
        let mut states = BTreeMap::new();
        for index in 1..400 {
            let commands = vec![
                Command::Cancel {
                    job: job(index * 7 % 2_000),
                },
                submit(10_000 + index, 9_000),
                Command::Expire {
                    limit: 1,
                    keep_bytes: 0,
                },
            ];
            writing.apply(vec![entry(index, commands)]).unwrap();
            states.insert(index, writing.state().1);
            if index % 25 == 1 {
                begin_snapshot.send(()).unwrap();
            }
        }
        states
    });
    let built: Vec<_> = snapshots.iter().map(|()| from.build().unwrap()).collect();
    let states = states.join().unwrap();
    assert_eq!(built.len(), 16);
    for snapshot in built {
        let meta = snapshot.meta.clone();
        let index = meta.applied.unwrap().index;
        let to = open(there.path());
        // Compaction may have replaced its SSTables meanwhile.
        let received = receive(&sent(snapshot), there.path()).unwrap();
        let file = LedgerSnapshot::open_received(received, meta.clone()).unwrap();
        to.install(&file).unwrap();
        let (applied, hash) = to.state();
        assert_eq!(applied, meta.applied);
        assert_eq!(hash_of(&to), hash);
        assert_eq!(hash, states[&index]);
        to.close();
    }
    from.close();
}

#[test]
fn damaged_snapshot_is_rejected() {
    let (here, there) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let from = open(here.path());
    from.apply(vec![entry(0, vec![submit(1, 100_000)])])
        .unwrap();
    from.build().unwrap();
    from.apply(vec![entry(1, vec![submit(2, 1_000)])]).unwrap();
    let built = from.build().unwrap();
    let meta = built.meta.clone();
    let good = sent(built);

    let to = open(there.path());
    to.apply(vec![entry(0, vec![submit(2, 10)])]).unwrap();
    let before = to.state();
    let mut longer = good.clone();
    longer.push(0);
    let mut wrongs = vec![
        good[..good.len() - 3].to_vec(),
        good[..good.len() / 2].to_vec(),
        longer,
        Vec::new(),
    ];
    for at in (0..good.len()).step_by(good.len() / 50 + 1) {
        let mut flipped = good.clone();
        flipped[at] ^= 1;
        wrongs.push(flipped);
    }
    let put = |content: &[u8]| receive(content, there.path());
    for wrong in &wrongs {
        let opened =
            put(wrong).and_then(|files| LedgerSnapshot::open_received(files, meta.clone()));
        let error = opened.unwrap_err();
        assert!(error.to_string().contains("snapshot"), "{error}");
        // The installation verifies the snapshot again.
        let installed = put(wrong).and_then(|files| {
            to.install(&LedgerSnapshot {
                meta: meta.clone(),
                contents: Contents::Received(files),
            })
        });
        let error = installed.unwrap_err();
        assert!(error.to_string().contains("snapshot"), "{error}");
        assert_eq!(to.state(), before);
    }
    let mut other = meta.clone();
    other.applied = Some(id(7));
    LedgerSnapshot::open_received(put(&good).unwrap(), other).unwrap_err();
    to.close();
    let to = open(there.path());
    assert_eq!(to.state(), before);
    let file = LedgerSnapshot::open_received(put(&good).unwrap(), meta).unwrap();
    to.install(&file).unwrap();
    assert_eq!(to.state(), from.state());
    to.close();
    from.close();
}

#[test]
fn leftovers_of_snapshots_are_removed() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path());
    store.apply(vec![entry(0, vec![submit(1, 10)])]).unwrap();
    store.build().unwrap();
    store.apply(vec![entry(1, vec![submit(2, 10)])]).unwrap();
    let state = store.state();
    store.close();

    let ledger = dir.path().join("ledger");
    let names = || {
        let mut names: Vec<_> = fs::read_dir(&ledger)
            .unwrap()
            .map(|entry| entry.unwrap().file_name().into_string().unwrap())
            .collect();
        names.sort();
        names
    };
    let before = names();
    fs::write(snapshot_directory(dir.path()).join("3.receiving"), b"half").unwrap();
    for left in ["78.run", "79.building", "manifest.tmp"] {
        fs::write(ledger.join(left), b"half").unwrap();
    }
    let store = open(dir.path());
    assert_eq!(store.state(), state);
    assert_eq!(names(), before);
    let received = fs::read_dir(snapshot_directory(dir.path())).unwrap();
    assert_eq!(received.count(), 0);
    let current = store.current_snapshot().unwrap().unwrap();
    assert_eq!(current.meta.applied, Some(id(1)));
    store.close();
}
