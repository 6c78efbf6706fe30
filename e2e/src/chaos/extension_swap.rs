//! Continuously replaces the module of an extension that marks every message, even during faults.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread::JoinHandle;
use std::time::Duration;

use anyhow::Result;
use broker_admin_api::path::POLICY_CHANGES;
use broker_extension::{ExtensionRecord, ModuleMetadata};
use broker_policy::{Policy, Record};
use mqtt_bench::brokers::{Admin, Brokers};
use serde_json::{from_value, json};
use test_kit::guest::Module;

use super::client::{Shared, TOPICS};
use super::extension_versions::HOOKS;
use super::history::Event;

/// Between two swaps, and between two attempts at one.
const PACE: Duration = Duration::from_millis(700);
/// The request timeout before trying the next broker.
const ANSWERS_WITHIN: Duration = Duration::from_secs(1);

/// Every fourth call takes 120,000 fuel. So it leaves the worker, and quick calls must wait behind it.
const SLOW: &str = "
    (global.set $calls (i32.add (global.get $calls) 1))
    (if (i32.eqz (i32.and (global.get $calls) 3)) (then
      (local.set $i 20000)
      (loop $turn (br_if $turn (local.tee $i (i32.sub (local.get $i) 1))))))";

/// The records of a version. Each hook adds its name and the version as a User Property. Odd versions
/// are slow.
pub(super) fn records(version: u64) -> Result<Vec<Record>> {
    let work = if version.is_multiple_of(2) { "" } else { SLOW };
    let mut module = Module::new().with("(global $calls (mut i32) 0)");
    for hook in HOOKS {
        let mark =
            format!("(call $append PROPERTIES '{hook}') (call $append PROPERTIES '{version}')");
        module = module.hook(hook, &format!("{work} {mark} PASS"));
    }
    let module = module.bytes();
    let facts = ModuleMetadata::of(&module, HOOKS.map(str::to_owned).to_vec());
    let mut records: Vec<_> =
        facts.chunk_records(&module)?.into_iter().map(Record::Other).collect();
    // A call must outlast a broker that is stopped.
    let spec = json!({"name": "marks", "topics": [TOPICS], "limits": {"timeout_ms": 120_000}});
    records.push(Record::of(&ExtensionRecord::new(&from_value(spec)?, facts))?);
    Ok(records)
}

/// The thread that swaps extension versions. It stops with the publishers, or when dropped.
pub(super) struct Swapper {
    shared: Arc<Shared>,
    thread: Option<JoinHandle<()>>,
}

impl Swapper {
    /// `policy` is the cluster's, and has version 0.
    pub(super) fn start(cluster: &Brokers, policy: Policy, shared: &Arc<Shared>) -> Self {
        shared.history.record(Event::Swapping { version: 0 });
        let admins: Vec<_> = cluster.nodes.iter().map(|node| node.admin.clone()).collect();
        let own = Arc::clone(shared);
        let thread = std::thread::spawn(move || {
            if let Err(error) = swap(&admins, policy, &own) {
                own.history.violate(format!("the module can't be swapped: {error:#}"));
            }
        });
        Self { shared: Arc::clone(shared), thread: Some(thread) }
    }
}

impl Drop for Swapper {
    fn drop(&mut self) {
        self.shared.stop.store(true, Ordering::Relaxed);
        if self.thread.take().is_some_and(|thread| thread.join().is_err()) {
            self.shared.history.violate("the swapper of the test panicked".to_owned());
        }
    }
}

fn swap(admins: &[Admin], mut policy: Policy, shared: &Shared) -> Result<()> {
    let mut admins = admins.iter().cycle();
    for version in 1.. {
        let (old, new) = (records(version - 1)?, records(version)?);
        let gone = old.iter().map(Record::key).filter(|key| new.iter().all(|it| it.key() != *key));
        let gone = gone.collect();
        let change = policy.change(new, gone)?;
        let (body, revision) = (serde_json::to_string(&change)?, change.to.to_string());
        for admin in admins.by_ref() {
            std::thread::sleep(PACE);
            if shared.is_healed() || shared.is_stopped() {
                return Ok(());
            }
            shared.history.record(Event::Swapping { version });
            // An earlier attempt may have been committed without an answer.
            let is_applied = || {
                admin.status(ANSWERS_WITHIN).is_ok_and(|it| it.policy.applied_revision == revision)
            };
            let answer = admin.call("POST", POLICY_CHANGES, &body, ANSWERS_WITHIN);
            if answer.is_ok_and(|(code, _)| code == 200 || is_applied()) {
                break;
            }
        }
        policy = policy.apply(&change)?;
    }
    Ok(())
}
