//! Invariants of the ledger, checked after every batch.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use quorun_ledger::keys::shares::Rivals;
use quorun_ledger::{
    AgeIndex, Applied, Command, Counters, Event, FairQueue, MemoryStore, OwnerLoad, Reply,
    SizeMethod, StateHash, Store, View, keys, stored_size,
};
use quorun_model::callback::MAX_ATTEMPTS;
use quorun_model::{
    DeliveryState, FileTotals, Job, JobId, JobState, NodeId, Output, Priority, QueueSize,
    RULES_FAIR_QUEUE, codec,
};

/// Returns for each command the ID of the job that it submits with [`Command::Submit`].
pub fn submitted(commands: &[Command]) -> Vec<Option<JobId>> {
    commands
        .iter()
        .map(|command| match command {
            Command::Submit { id, .. } => Some(*id),
            _ => None,
        })
        .collect()
}

/// Checks the invariants after every batch. Keeps what it needs to compare with later states.
#[derive(Default)]
pub struct InvariantChecker {
    /// Jobs that the ledger has accepted.
    pub accepted: BTreeSet<JobId>,
    /// Jobs that an event has reported as finished. Only these can have been removed.
    pub ended: BTreeSet<JobId>,
    finished: BTreeMap<JobId, (Job, Output)>,
    /// Finished jobs in the age index after the last batch.
    aged: BTreeSet<JobId>,
    ages: AgeIndex,
    /// Method that determined the stored size of jobs after the last batch.
    weights: SizeMethod,
}

/// The ledger after a batch.
struct State<'a> {
    store: &'a MemoryStore,
    view: View<&'a MemoryStore>,
    counters: Counters,
    jobs: BTreeMap<JobId, Job>,
}

impl State<'_> {
    /// Returns the records of a table.
    fn table(&self, letter: u8) -> impl Iterator<Item = (&Bytes, &Bytes)> {
        self.store.iter().filter(move |(key, _)| key[0] == letter)
    }
}

/// Checks the counts of the tokens.
fn check_tokens(now: &State<'_>) {
    let totals = now.view.token_totals().unwrap();
    assert_eq!(totals.tokens, now.view.tokens().unwrap().len() as u64);
    assert_eq!(
        totals.file_keys,
        now.view.file_token_keys().unwrap().len() as u64
    );
}

impl InvariantChecker {
    /// Checks the invariants after a batch. `store` is the state after the batch.
    ///
    /// # Panics
    /// Panics if an invariant is violated.
    pub fn check(&mut self, submitted: &[Option<JobId>], applied: &Applied, store: &MemoryStore) {
        for (id, reply) in submitted.iter().zip(&applied.replies) {
            if let (Some(id), Reply::Submitted { job, joined }) = (id, reply) {
                assert!(*joined || job == id);
                self.accepted.insert(*job);
            }
        }
        for reply in &applied.replies {
            if let Reply::SubmittedAll { jobs } = reply {
                self.accepted.extend(jobs.iter().map(|taken| taken.job));
            }
        }
        let kept_before = self.ages != AgeIndex::Unkept;
        let ended = applied.events.iter().filter_map(|event| match event {
            Event::Finished { job } => Some(*job),
            _ => None,
        });
        let ended: BTreeSet<_> = ended.collect();
        if kept_before {
            self.aged.extend(&ended);
        }
        self.ended.extend(&ended);
        let view = View::new(store);
        let jobs = self.accepted.iter();
        let now = State {
            store,
            view,
            counters: view.counters().unwrap(),
            jobs: jobs
                .filter_map(|id| Some((*id, view.job(*id).unwrap()?)))
                .collect(),
        };
        self.check_jobs(&now);
        self.check_ages(&now);
        self.check_sizes(&now);
        check_owners(&now);
        check_end_users(&now);
        check_holdings(&now);
        check_files(&now);
        check_rounds(&now);
        check_hash(store);
        check_tokens(&now);
    }

    /// Checks stored sizes and the index of finished jobs with a pending callback. The size by
    /// records must be the same for converted jobs as for new ones, and must not be less than the
    /// records occupy.
    fn check_sizes(&mut self, now: &State<'_>) {
        let State {
            store,
            view,
            counters,
            jobs,
        } = now;
        let weights = counters.weights;
        match (self.weights, weights) {
            (SizeMethod::Payload, _) | (SizeMethod::Begun { .. }, SizeMethod::Records) => {}
            (
                SizeMethod::Begun { seen, last },
                SizeMethod::Begun {
                    seen: now,
                    last: end,
                },
            ) => {
                assert!(seen <= now && last == end);
            }
            (then, now) => assert_eq!(then, now),
        }
        assert!(weights == SizeMethod::Payload || counters.ages == AgeIndex::Kept);
        self.weights = weights;
        let (mut undelivered, mut undelivered_bytes, mut all) = (BTreeSet::new(), 0, 0);
        for job in jobs.values() {
            let spec = view.spec(job.id).unwrap().unwrap();
            let output = view.output(job.id).unwrap();
            let delivery = view.delivery(job.id).unwrap();
            let by_payload = spec.payload_size() + output.as_ref().map_or(0, Output::payload_size);
            let mut by_records = stored_size::of_submission(&spec, job.key.as_deref());
            if let Some(output) = &output {
                by_records += stored_size::of_result(job.outcome.as_ref().unwrap(), output);
            }
            let attempts = delivery.iter().flat_map(|delivery| &delivery.attempts);
            by_records += attempts.map(stored_size::of_attempt).sum::<u64>();
            let pending = delivery.is_some_and(|d| d.state == DeliveryState::Pending);
            let seen = match weights {
                SizeMethod::Payload => {
                    assert_eq!(job.weight, by_payload);
                    false
                }
                SizeMethod::Begun { seen, last } => job.id <= seen || job.id > last,
                SizeMethod::Records => true,
            };
            all += job.weight;
            if seen {
                assert_eq!(job.weight, by_records);
            }
            let key = job
                .steady_finished_ms()
                .map(|time| keys::undelivered(time, job.id));
            let apart = key
                .as_ref()
                .is_some_and(|key| store.get(key).unwrap().is_some());
            assert!(!apart || pending);
            assert!(apart || !seen || !pending);
            if apart {
                undelivered.extend(key);
                undelivered_bytes += job.weight;
            }
        }
        assert_eq!(counters.undelivered_bytes, undelivered_bytes);
        let apart = now.table(b'k').map(|(key, _)| key.to_vec());
        assert!(apart.eq(undelivered));
        if weights == SizeMethod::Records {
            // Two kinds of records can exist without their job: the marker of a purged job, and the
            // slot of a cancelled job whose worker has not reported.
            let of_nobody = |key: &[u8]| {
                let job = match key[0] {
                    b'a' => keys::job_of_attempt(key),
                    b'e' => keys::time_and_job(key).map(|(_, job)| job),
                    _ => return false,
                };
                !jobs.contains_key(&job.unwrap())
            };
            let of_jobs = store
                .iter()
                .filter(|(key, _)| b"%DEaefhijkoqsuw".contains(&key[0]) && !of_nobody(key));
            let held: usize = of_jobs.map(|(key, value)| key.len() + value.len()).sum();
            assert!(held as u64 <= all, "{held} bytes weigh {all}");
        }
    }

    /// Checks the age index. It contains only finished jobs, under the time they finished. It
    /// contains all jobs that have finished since it was started, and the older ones examined so
    /// far. In the end it contains all finished jobs. A job leaves it only when it is removed from
    /// the ledger.
    fn check_ages(&mut self, now: &State<'_>) {
        let ages = now.counters.ages;
        let indexes = now.table(b'f').chain(now.table(b'k'));
        let kept: BTreeSet<JobId> = indexes
            .map(|(key, _)| {
                let (finished, id) = keys::time_and_job(key).unwrap();
                let job = now.jobs.get(&id).expect("left behind: age");
                assert_eq!(job.state, JobState::Finished);
                assert_eq!(job.steady_finished_ms(), Some(finished));
                id
            })
            .collect();
        let all = self.ended.iter().copied();
        let all: BTreeSet<_> = all.filter(|id| now.jobs.contains_key(id)).collect();
        assert!(kept.is_subset(&all));
        self.aged.retain(|id| all.contains(id));
        assert!(self.aged.is_subset(&kept), "left out of the order of age");
        match (self.ages, ages) {
            (AgeIndex::Unkept, _) | (AgeIndex::Begun { .. }, AgeIndex::Kept) => {}
            (
                AgeIndex::Begun { seen, last },
                AgeIndex::Begun {
                    seen: now,
                    last: end,
                },
            ) => {
                assert!(seen <= now && last == end);
            }
            (then, now) => assert_eq!(then, now),
        }
        match ages {
            AgeIndex::Unkept => assert!(kept.is_empty()),
            AgeIndex::Begun { seen, .. } => {
                let looked_at = all.iter().filter(|id| **id <= seen);
                assert!(looked_at.into_iter().all(|id| kept.contains(id)));
            }
            AgeIndex::Kept => assert_eq!(kept, all),
        }
        self.aged = kept;
        self.ages = ages;
    }

    /// Checks the jobs, the nodes and the queue, and the counters of them.
    fn check_jobs(&mut self, now: &State<'_>) {
        let State {
            store,
            view,
            counters,
            jobs,
        } = now;
        let nodes = view.nodes().unwrap();
        let mut held: BTreeMap<JobId, Vec<(NodeId, u32)>> = BTreeMap::new();
        for node in &nodes {
            let attempts = view.attempts(node.id).unwrap();
            let in_slot = attempts
                .iter()
                .filter(|(job, _)| !node.storing.contains(job));
            assert_eq!(node.busy as usize, in_slot.count(), "busy counts attempts");
            assert_eq!(node.busy as usize + node.storing.len(), attempts.len());
            assert!(node.busy <= node.slots, "{node:?} exceeds its slots");
            assert!(!node.lost || attempts.is_empty(), "a lost node holds work");
            for (job, attempt) in attempts {
                held.entry(job).or_default().push((node.id, attempt));
            }
        }
        let deferred = jobs
            .values()
            .filter(|job| job.needs() == quorun_model::job::STORAGE);
        assert_eq!(counters.deferred, deferred.count() as u64);
        let mut levels: BTreeMap<Priority, QueueSize> = BTreeMap::new();
        let mut languages: BTreeMap<String, QueueSize> = BTreeMap::new();
        let mut oldest = [None; 3];
        let (mut due, mut callbacks) = (BTreeSet::new(), 0);
        let (mut queued, mut running, mut finished, mut finished_bytes) = (0, 0, 0, 0);
        for id in &self.accepted {
            let purged = view.was_purged(*id).unwrap();
            assert!(!purged || !jobs.contains_key(id));
            let Some(job) = jobs.get(id) else {
                assert!(
                    self.ended.contains(id),
                    "job {id} was lost before it had a result"
                );
                assert!(view.spec(*id).unwrap().is_none(), "left behind: spec");
                assert!(view.output(*id).unwrap().is_none(), "left behind: output");
                continue;
            };
            // Further attempts are only for a job that has not been to enough nodes.
            if job.used_attempts() > job.max_attempts {
                assert!(view.counters().unwrap().rules >= quorun_model::RULES_ATTEMPTS);
                assert!(job.failed_on.len() <= job.max_attempts as usize);
                assert!(job.used_attempts() <= 2 * job.max_attempts);
            }
            callbacks += usize::from(job.callback);
            assert!(view.spec(*id).unwrap().is_some());
            let current = job.node.map(|node| (node, job.attempt));
            match job.state {
                JobState::Queued => {
                    queued += 1;
                    let order = job.order.unwrap();
                    assert_eq!(Priority::of_queue_key(order), job.priority);
                    for waiting in [
                        levels.entry(job.priority).or_default(),
                        languages.entry(job.language.clone()).or_default(),
                    ] {
                        waiting.jobs += 1;
                        waiting.bytes += job.weight;
                    }
                    let oldest = &mut oldest[job.priority as usize];
                    *oldest = Some(oldest.unwrap_or(u64::MAX).min(job.submitted_ms));
                    let place = counters.queued(job, order);
                    assert_eq!(keys::parts_of_queued(&place), Some((&*job.needs(), order)));
                    assert!(store.get(&place).unwrap().is_some());
                    assert!(!held.contains_key(id), "queued, but {:?}", held[id]);
                }
                JobState::Running => {
                    running += 1;
                    assert_eq!(held.get(id), Some(&vec![current.unwrap()]));
                }
                JobState::Finished => {
                    finished += 1;
                    finished_bytes += job.weight;
                    assert!(job.outcome.is_some());
                    let output = view.output(*id).unwrap().unwrap();
                    if job.callback {
                        let delivery = view.delivery(*id).unwrap().unwrap();
                        assert_ne!(delivery.state, DeliveryState::Waiting);
                        assert_eq!(
                            delivery.due_ms.is_some(),
                            delivery.state == DeliveryState::Pending
                        );
                        due.extend(delivery.due_ms.map(|due| keys::due(due, *id)));
                        assert!(delivery.attempts.len() <= MAX_ATTEMPTS);
                    }
                    let expiry = keys::expiry(job.expires_ms().unwrap(), *id);
                    assert!(store.get(&expiry).unwrap().is_some());
                    // The conversion of stored sizes may change the weight, but not the result.
                    let job = Job {
                        weight: 0,
                        ..job.clone()
                    };
                    let result = (job, output);
                    let first = self.finished.entry(*id).or_insert_with(|| result.clone());
                    assert_eq!(*first, result, "a result changed");
                }
            }
        }
        assert!(now.table(b'w').map(|(key, _)| key.to_vec()).eq(due));
        let deliveries = now.table(b'h').count();
        assert_eq!(deliveries, callbacks, "one delivery for each callback");
        assert_eq!(counters.queued, queued);
        assert_eq!(counters.running, running);
        assert_eq!(counters.finished, finished);
        assert_eq!(counters.finished_bytes, finished_bytes);
        for level in Priority::ALL {
            let waiting = levels.get(&level).copied().unwrap_or_default();
            assert_eq!(counters.waiting(level), waiting, "{level:?}");
        }
        assert_eq!(counters.languages, languages);
        assert_eq!(view.oldest_waiting().unwrap(), oldest);
        let count = |letter| now.table(letter).count() as u64;
        assert_eq!(count(b'q'), queued, "one place for each queued job");
        assert_eq!(count(b'x'), counters.purged);
        // Each finished or purged job has one entry in the expiry index.
        assert_eq!(count(b'e'), finished + counters.purged);
    }
}

/// Checks that the indexes and the totals of files match their records.
fn check_files(now: &State<'_>) {
    let mut totals = BTreeMap::<Vec<u8>, FileTotals>::new();
    let mut last = None;
    for (key, _) in now.table(b'b') {
        let (hash, owner) = keys::parts_of_file(key).unwrap();
        let file = now.view.file(owner, hash).unwrap().unwrap();
        assert!(
            now.store
                .get(&keys::owned_file(owner, hash))
                .unwrap()
                .is_some()
        );
        let expiry = keys::file_expiry(file.expires_ms, hash, owner);
        assert!(now.store.get(&expiry).unwrap().is_some());
        let first = last.replace(hash) != Some(hash);
        for key in [
            Some(keys::file_totals(owner)),
            first.then(|| keys::ALL_FILES.to_vec()),
        ] {
            let Some(key) = key else { continue };
            let totals = totals.entry(key).or_default();
            totals.files += 1;
            totals.bytes += file.size;
        }
    }
    let files = now.table(b'b').count();
    assert_eq!(
        (now.table(b'l').count(), now.table(b'r').count()),
        (files, files)
    );
    let kept = now.table(b'y');
    let kept: BTreeMap<_, FileTotals> = kept
        .map(|(key, value)| (key.to_vec(), codec::decode(value).unwrap()))
        .collect();
    assert_eq!(kept, totals);
}

/// Checks that the records of owners match their jobs, and that there are no others.
fn check_owners(now: &State<'_>) {
    let view = &now.view;
    let mut loads: BTreeMap<String, OwnerLoad> = BTreeMap::new();
    let mut owned = BTreeSet::new();
    for job in now.jobs.values() {
        let Some(owner) = &job.owner else { continue };
        let spec = view.spec(job.id).unwrap().unwrap();
        assert_eq!(spec.owner.map(|owner| owner.name).as_ref(), Some(owner));
        owned.insert(keys::owned(owner, job.id));
        if job.problem.is_some() {
            owned.insert(keys::owned(job.owner_of_tests(), job.id));
        }
        if let Some(key) = &job.key {
            assert_eq!(view.key(Some(owner), key).unwrap().unwrap().job, job.id);
        }
        if job.state == JobState::Finished {
            continue;
        }
        let load = loads.entry(owner.clone()).or_default();
        load.unfinished += 1;
        if let Some(order) = job.order {
            load.queued += 1;
            load.queued_bytes += job.weight;
            if now.counters.fair_queue(job.priority).contains(order) {
                let turn = &mut load.turns[job.priority as usize];
                turn.jobs += 1;
                turn.last = turn.last.max(order);
            }
        }
    }
    assert_eq!(now.table(b'u').count(), owned.len());
    assert!(now.table(b'u').all(|(key, _)| owned.contains(&key[..])));
    assert_eq!(now.table(b'v').count(), loads.len());
    for (owner, load) in &loads {
        let mut kept = view.owner_load(owner).unwrap();
        for (kept, turn) in kept.turns.iter_mut().zip(&load.turns) {
            // The last job may have been cancelled.
            assert!(kept.last >= turn.last && (kept.jobs > 0 || kept.last == 0));
            kept.last = turn.last;
        }
        assert_eq!(kept, *load, "{owner}");
    }
}

/// Checks that the records of end users and their turns match the jobs, and that there are no others.
fn check_end_users(now: &State<'_>) {
    let mut expected = BTreeSet::new();
    let mut loads = BTreeMap::<_, (u64, [u64; 3])>::new();
    let mut members = BTreeMap::<_, Vec<_>>::new();
    for job in now.jobs.values() {
        let owner = job.owner_name();
        if let Some(turn) = job.turn {
            assert_eq!(job.state, JobState::Queued);
            expected.insert(keys::end_users::turn(job, turn));
            members
                .entry(keys::end_users::rounds(owner, job.priority))
                .or_default()
                .push(&job.end_user);
        }
        let Some(name) = &job.end_user else { continue };
        expected.insert(keys::end_users::job(owner, name, job.id));
        if job.state != JobState::Finished {
            let (unfinished, turns) = loads.entry((owner, name)).or_default();
            *unfinished += 1;
            turns[job.priority as usize] += u64::from(job.turn.is_some());
        }
    }

    for ((owner, name), load) in loads {
        let kept = now.view.end_user_load(owner, name).unwrap();
        assert_eq!((kept.unfinished, kept.turns.map(|own| own.jobs)), load);
        expected.insert(keys::end_users::load(owner, name));
    }
    for (key, of_jobs) in members {
        let rounds: FairQueue = codec::decode(&now.store.get(&key).unwrap().unwrap()).unwrap();
        assert_eq!(rounds.jobs(), of_jobs.len() as u64);
        assert_eq!(rounds.owners(), BTreeSet::from_iter(of_jobs).len() as u64);
        expected.insert(key);
    }
    let kept = b"DEFO".iter().flat_map(|letter| now.table(*letter));
    assert_eq!(
        BTreeSet::from_iter(kept.map(|(key, _)| key.to_vec())),
        expected
    );
}

/// Checks the sums, the ranks and the index of what owners and end users hold.
fn check_holdings(now: &State<'_>) {
    let mut expected = BTreeMap::new();
    let mut finished = BTreeMap::<_, u64>::new();
    let mut unfinished = BTreeMap::<_, u64>::new();
    for job in now.jobs.values() {
        let owner = job.owner_name();
        let name = job.end_user.as_deref().unwrap_or_default();
        let is_counted = now.counters.is_in_shares(job.id);
        let load = unfinished.entry((owner, name)).or_default();
        if is_counted && job.state != JobState::Finished && job.end_user.is_some() {
            *load += job.weight;
        }
        if is_counted && job.state == JobState::Finished && !job.is_last_run() {
            let pending = now.store.get(&keys::undelivered(job.since_ms(), job.id));
            let undelivered = pending.unwrap().is_some();
            let rivals = Rivals {
                undelivered,
                owner: Some(owner),
            };
            expected.insert(rivals.job(name, job.since_ms(), job.id), codec::encode(&()));
            *finished.entry((undelivered, None, owner)).or_default() += job.weight;
            *finished
                .entry((undelivered, Some(owner), name))
                .or_default() += job.weight;
        }
    }

    for ((owner, name), bytes) in unfinished {
        assert_eq!(now.view.end_user_load(owner, name).unwrap().bytes, bytes);
    }
    for ((undelivered, owner, name), bytes) in finished {
        let rivals = Rivals { undelivered, owner };
        expected.insert(rivals.bytes(name), codec::encode(&bytes));
        expected.insert(rivals.rank(name, bytes).unwrap(), codec::encode(&name));
    }
    let kept = b"#$%".iter().flat_map(|letter| now.table(*letter));
    assert_eq!(
        BTreeMap::from_iter(kept.map(|(key, value)| (key.to_vec(), value.to_vec()))),
        expected
    );
}

/// Checks that the state of the rounds matches the queued jobs, and that no owner has two jobs
/// in one round.
fn check_rounds(now: &State<'_>) {
    for level in Priority::ALL {
        let rounds = now.counters.fair_queue(level);
        assert_eq!(
            rounds.contains(u64::MAX),
            now.counters.rules >= RULES_FAIR_QUEUE
        );
        let mut of_owners: BTreeMap<Option<&str>, BTreeSet<u64>> = BTreeMap::new();
        let mut jobs = 0;
        for job in now.jobs.values() {
            let order = job.order.filter(|order| rounds.contains(*order));
            let Some(order) = order.filter(|_| job.priority == level) else {
                continue;
            };
            jobs += 1;
            let rounds = of_owners.entry(job.owner.as_deref()).or_default();
            assert!(rounds.insert(order / 2), "two in one round");
        }
        assert_eq!(rounds.jobs(), jobs);
        assert_eq!(rounds.owners(), of_owners.len() as u64);
    }
}

/// Checks that the state hash matches the records.
pub fn check_hash(store: &MemoryStore) {
    let mut hash = StateHash::default();
    for (key, value) in store.iter().filter(|(key, _)| key[..] != *keys::COUNTERS) {
        hash.add(key, value);
    }
    let stored = View::new(store).counters().unwrap().hash;
    assert_eq!(stored, hash, "the hash is over all records");
}
