//! Random changes of the log, interrupted by simulated power failures.

use std::time::Duration;

use rand::RngExt as _;

use super::*;
use crate::simulation;

/// Content of the log after a change.
#[derive(Clone, Debug, Default, PartialEq)]
struct Content {
    entries: Vec<Entry>,
    purged: Option<LogId>,
    vote: Option<Vote>,
}

impl Content {
    async fn of(log: &LogStore) -> Self {
        Self {
            entries: all(log).await,
            purged: log.range().purged,
            vote: log.vote(),
        }
    }

    fn last(&self) -> Option<LogId> {
        self.entries.last().map(|entry| entry.id).or(self.purged)
    }
}

fn random(below: u64) -> u64 {
    simulation::random(|rng| rng.random_range(0..below)).unwrap()
}

/// Changes the log until the power fails. Returns the contents that may be found afterwards.
async fn live(log: &LogStore, mut content: Content, term: u64) -> Vec<Content> {
    let mut possible = vec![content.clone()];
    for _ in 0..random(60) {
        let (sender, receiver) = oneshot::channel();
        let done: Done = Box::new(move |result| drop(sender.send(result)));
        let mut done = Some(done);
        let next = next_index(content.last().as_ref());
        let held = content.entries.len() as u64;
        match random(12) {
            0 if held > 0 => {
                let kept = usize::try_from(random(held)).unwrap();
                content.entries.truncate(kept);
                log.truncate_after(content.last()).unwrap();
            }
            1 if held > 0 => {
                let gone = usize::try_from(random(held)).unwrap();
                let upto = content.entries.drain(..=gone).next_back().unwrap().id;
                content.purged = Some(upto);
                log.purge(upto).unwrap();
            }
            2 => {
                let vote = vote(term, random(9));
                content.vote = Some(vote);
                log.send_to_writer(Op::Change(Change::Vote(vote), done.take()))
                    .unwrap();
            }
            kind => {
                let most = if kind == 3 { 50_000 } else { 1_500 };
                let size = usize::try_from(random(most)).unwrap();
                let entries: Vec<_> = (next..next + random(5))
                    .map(|index| entry(term, index, size))
                    .collect();
                content.entries.extend(entries.clone());
                log.append(entries, done.take().unwrap()).unwrap();
            }
        }
        possible.push(content.clone());
        drop(done); // nobody is told about the other changes
        if random(3) == 0
            && let Ok(result) = receiver.await
        {
            result.unwrap();
            possible.drain(..possible.len() - 1);
        }
    }
    possible
}

#[test]
fn acknowledged_changes_survive_power_failures() {
    let (mut at_risk, mut repeated) = (0, 0);
    for seed in 0..60 {
        let _simulation = simulation::enter(seed);
        simulation::slow_disks(Duration::from_micros(300));
        let dir = tempfile::tempdir().unwrap();
        let mut possible = vec![Content::default()];
        for term in 1..8 {
            // The end of a runtime also ends the writer.
            let runtime = tokio::runtime::Builder::new_current_thread()
                .enable_time()
                .build()
                .unwrap();
            possible = runtime.block_on(async {
                let log = open(dir.path());
                let content = Content::of(&log).await;
                assert!(
                    possible.contains(&content),
                    "seed {seed}, term {term}: {content:?}, possible: {possible:?}"
                );
                repeated += usize::from(!log.shared.inner.lock().tail.is_empty());
                live(&log, content, term).await
            });
            drop(runtime);
            at_risk += simulation::crash(dir.path());
        }
    }
    assert!(at_risk > 100, "{at_risk}");
    assert!(repeated > 100, "{repeated}");
}
