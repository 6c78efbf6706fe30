//! Measures the memory of offline sessions, and how long bulk operations on them delay a publisher.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow, ensure};
use broker_admin_api::{ClientOrder, ClientQuery, path};

use super::harness::{Harness, QUEUED, STEP_WITHIN, most_grown, spread};
use super::metrics::turn_row;
use super::table::{Table, note};
use super::{FleetArgs, Part};
use crate::brokers::until;
use crate::queued::client::Client;

/// The publisher's pause between two messages.
const PAUSE: Duration = Duration::from_millis(2);
/// Pages that are listed in each order.
const PAGES: usize = 3;

/// An operation on the cluster. It receives the ordinal of the publisher's broker, which it must
/// leave running.
type Work = fn(&mut Harness, &FleetArgs, usize) -> Result<()>;

pub(super) fn measure(args: &FleetArgs, table: &mut Table) -> Result<()> {
    let works: [(Part, &str, Work); 7] = [
        (Part::Sessions, "in an idle cluster", rest),
        (Part::Scrape, "during scrapes", scrape),
        (Part::Listing, "during a listing", list),
        (Part::Backup, "during a backup", back_up),
        (Part::Snapshot, "during a snapshot", |rig, _, _| rig.cause_snapshots().map(drop)),
        (Part::Broadcast, "during a broadcast", broadcast),
        (Part::Join, "during a join", join),
    ];
    args.with_rig(|rig| {
        create(rig, args.sessions, table)?;
        let [_, at, _] = rig.roles()?;
        rig.connect_at(at, "probe", 1, "durable=true")?;
        for (part, when, work) in works.into_iter().filter(|(part, ..)| args.wants(*part)) {
            rig.settle()?;
            let (before, started) = (rig.scrape()?, Instant::now());
            match longest_wait(rig, at, |rig| work(rig, args, at)) {
                Ok(wait) => {
                    let what = format!(
                        "longest wait of a durable publisher {when} ({:.1?})",
                        started.elapsed()
                    );
                    let is_bulk = matches!(part, Part::Snapshot | Part::Broadcast);
                    let limit = if is_bulk { 100.0 } else { 250.0 };
                    table.at_most(&what, wait.as_secs_f64() * 1e3, limit, "ms");
                }
                Err(error) => table.failure(when, &error),
            }
            turn_row(table, when, &before, &rig.scrape()?);
        }
        Ok(())
    })
}

fn create(rig: &Harness, count: u32, table: &mut Table) -> Result<()> {
    let (scraped, before, started) = (rig.scrape()?, rig.settle()?, Instant::now());
    rig.connect(&spread("device", count, "durable=true,filters=2,stay=false"))?;
    let count = f64::from(count);
    rig.all_reach("durable_sessions", count)?;
    note("new sessions", &format!("{:.0} per second", count / started.elapsed().as_secs_f64()));
    let what = format!("memory for each of {count} offline sessions with two filters");
    table.at_most(&what, most_grown(&before, &rig.settle()?) / count, 750.0, "B");
    turn_row(table, "while they are created", &scraped, &rig.scrape()?);
    Ok(())
}

/// The longest time to a PUBACK during `work`. If the connection is closed, the wait goes on over a new one.
fn longest_wait(
    rig: &mut Harness,
    at: usize,
    work: impl FnOnce(&mut Harness) -> Result<()>,
) -> Result<Duration> {
    let (address, login) = (rig.brokers.nodes[at].plain, rig.brokers.login.clone());
    let mut kept = Some(rig.client(at, "publisher", false)?);
    let mut publish = || {
        let again = || Client::log_in(address, "publisher", false, Some(&login));
        let mut client = kept.take().map_or_else(again, Ok)?;
        client.publish("fleet/probe-0/commands/ping", 64, 0)?;
        client.wait_for_acknowledgements()?;
        kept = Some(client);
        Ok(())
    };
    let is_over = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let publisher = scope.spawn(|| {
            let mut longest = Duration::ZERO;
            while longest.is_zero() || !is_over.load(Relaxed) {
                let started = Instant::now();
                until("a message is acknowledged", &mut publish)?;
                longest = longest.max(started.elapsed());
                std::thread::sleep(PAUSE);
            }
            Ok(longest)
        });
        let result = work(rig);
        is_over.store(true, Relaxed);
        result.and(publisher.join().map_err(|_| anyhow!("the publisher panicked"))?)
    })
}

fn rest(_: &mut Harness, args: &FleetArgs, _: usize) -> Result<()> {
    std::thread::sleep(args.watch());
    Ok(())
}

/// Scrapes several times, because only some scrapes compute the queue ages.
fn scrape(rig: &mut Harness, args: &FleetArgs, _: usize) -> Result<()> {
    for _ in 0..4 {
        std::thread::sleep(args.watch());
        rig.scrape()?;
    }
    Ok(())
}

fn list(rig: &mut Harness, _: &FleetArgs, at: usize) -> Result<()> {
    let admin = &rig.brokers.nodes[at].admin;
    for order in [ClientOrder::Id, ClientOrder::Queue] {
        let mut query = ClientQuery { order, limit: 1_000, ..ClientQuery::default() };
        for page in 0..PAGES {
            query.after = admin.clients(&query, STEP_WITHIN)?.clients.pop();
            ensure!(page > 0 || query.after.is_some(), "the list is empty");
        }
    }
    Ok(())
}

fn back_up(rig: &mut Harness, _: &FleetArgs, _: usize) -> Result<()> {
    rig.brokers.nodes[rig.roles()?[0]].admin.get(path::BACKUP, STEP_WITHIN).map(drop)
}

fn broadcast(rig: &mut Harness, args: &FleetArgs, at: usize) -> Result<()> {
    let mut client = rig.client(at, "announcer", false)?;
    client.publish("fleet/all/notice", 64, 0)?;
    client.wait_for_acknowledgements()?;
    rig.all_reach(QUEUED, args.sessions.into())
}

/// Wipes a follower's disk, and rejoins it with a new node ID.
fn join(rig: &mut Harness, args: &FleetArgs, at: usize) -> Result<()> {
    let [leader, first, second] = rig.roles()?;
    rig.brokers.replace_disk(leader, if first == at { second } else { first }, STEP_WITHIN)?;
    rig.brokers.ready(STEP_WITHIN)?;
    rig.all_reach("durable_sessions", args.sessions.into())
}
