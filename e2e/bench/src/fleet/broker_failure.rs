//! Kills and restarts a follower, then kills the leader. Measures will delivery and the event-loop
//! iterations of the surviving brokers.

use std::collections::HashSet;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use mqtt_client::{Options, Packet, QoS};

use super::FleetArgs;
use super::harness::{Devices, Harness, STEP_WITHIN};
use super::metrics::{growth, turn_row};
use super::table::{Table, note};
use crate::process::runtime;
use crate::target::{Version, subscribe};

/// The target time until the last will arrives.
const WILLS_WITHIN: Duration = Duration::from_secs(10);
/// Wills that are missing after such a silence count as lost.
const SILENCE_MAX: Duration = Duration::from_secs(30);
/// The brokers to kill, each with its index in [`Harness::roles`].
const VICTIMS: [(&str, usize); 2] = [("a follower", 1), ("the leader", 0)];

pub(super) fn wills(args: &FleetArgs, table: &mut Table) -> Result<()> {
    for (who, role) in VICTIMS {
        let (count, last) = args.with_rig(|rig| {
            let victim = rig.roles()?[role];
            rig.connect(&clients(victim, args.wills, 0))?;
            runtime()?.block_on(kill(rig, victim, args.wills))
        })?;
        table.row(
            &format!("wills of clean sessions when {who} dies"),
            &describe(count, args.wills, last),
            &format!("all, within {WILLS_WITHIN:?}"),
            count == args.wills && last <= WILLS_WITHIN,
        );
    }
    Ok(())
}

pub(super) fn turns(args: &FleetArgs, table: &mut Table) -> Result<()> {
    let each = args.clients / 3;
    let clients = |at| clients(at, each, args.durable_percent);
    args.with_rig(|rig| {
        let (before, started) = (rig.scrape()?, Instant::now());
        rig.connect(&(0..3).flat_map(clients).collect::<Vec<_>>())?;
        let (time, most) = (started.elapsed(), rig.settle()?.into_iter().fold(0.0, f64::max));
        note(
            &format!("{} clients with wills connect, {} % durable", 3 * each, args.durable_percent),
            &format!("{time:.1?}; the largest broker uses {:.0} MB", most / 1e6),
        );
        turn_row(table, "while they connect", &before, &rig.scrape()?);
        for (who, role) in VICTIMS {
            let (victim, before) = (rig.roles()?[role], rig.scrape()?);
            let heard = runtime()?.block_on(kill(rig, victim, each));
            rig.settle()?;
            let after = rig.scrape()?;
            turn_row(table, &format!("when {who} dies"), &before, &after);
            match heard {
                Ok((count, last)) => table.row(
                    "its clients' wills",
                    &describe(count, each, last),
                    "all",
                    count == each,
                ),
                Err(error) => table.failure("its clients' wills", &error),
            }
            let connects: f64 =
                growth(&before, &after, "connects_total{outcome=\"accepted\"}").sum();
            // One of them is the watcher of the wills.
            table.at_most(
                "clients of the other brokers that had to reconnect",
                connects - 1.0,
                0.0,
                "clients",
            );
            if role > 0 {
                let started = Instant::now();
                rig.brokers.nodes[victim].start()?;
                rig.brokers.ready(STEP_WITHIN)?;
                note("broker restart", &format!("ready after {:.1?}", started.elapsed()));
                rig.connect(&clients(victim))?;
                rig.settle()?;
                // The new process loads its state before it serves anybody.
                let mut others = rig.scrape()?;
                others.retain(|pid, _| after.contains_key(pid));
                turn_row(
                    table,
                    "on the other brokers while it and its clients reconnect",
                    &after,
                    &others,
                );
            }
        }
        Ok(())
    })
}

fn clients(at: usize, count: u32, durable_percent: u32) -> [Devices<'static>; 2] {
    let durable = (u64::from(count) * u64::from(durable_percent) / 100) as u32;
    [
        Devices {
            at,
            prefix: format!("at{at}-kept"),
            count: durable,
            kind: "will=true,durable=true",
        },
        Devices { at, prefix: format!("at{at}-clean"), count: count - durable, kind: "will=true" },
    ]
}

/// Kills a broker. Returns how many of its clients' wills reach another broker, and when the last one did.
async fn kill(rig: &mut Harness, victim: usize, expected: u32) -> Result<(u32, Duration)> {
    let target = rig.brokers.target((victim + 1) % 3, false, Version::V5)?;
    let (mut watcher, _) = target.connect(0, Options::new("watcher").keep_alive(0)).await?;
    let subscribed = subscribe(&mut watcher, "fleet/+/status", QoS::AtMostOnce);
    tokio::time::timeout(SILENCE_MAX, subscribed).await.context("no SUBACK")??;
    let (killed, own) = (Instant::now(), format!("fleet/at{victim}-"));
    rig.brokers.nodes[victim].kill();
    let (mut heard, mut last) = (HashSet::new(), Duration::ZERO);
    while heard.len() < expected as usize {
        let deadline = killed + last + SILENCE_MAX;
        let Ok(frame) = tokio::time::timeout_at(deadline.into(), watcher.receive()).await else {
            break;
        };
        if let Packet::Publish(will) =
            frame.context("the will subscriber was disconnected")?.packet()?
        {
            let topic = will.topic.to_string();
            if topic.starts_with(&own) && heard.insert(topic) {
                last = killed.elapsed();
            }
        }
    }
    Ok((heard.len() as u32, last))
}

fn describe(count: u32, expected: u32, last: Duration) -> String {
    match count {
        0 => format!("0 of {expected}"),
        _ => format!("{count} of {expected}, the last after {last:.1?}"),
    }
}
