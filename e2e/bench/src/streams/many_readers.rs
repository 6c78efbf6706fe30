//! Measures live traffic while many readers replay a stream from its start.

use std::time::{Duration, Instant};

use anyhow::Result;
use futures::future::try_join_all;
use tokio::time::timeout_at;

use super::dunlin::{Dunlin, TOPIC, count};
use super::{PAYLOAD_BYTES, Store as _, print_memory};
use crate::process::runtime;
use crate::queued::client::Client;
use crate::tally::Tally;

/// How long each case is measured.
const WATCH: Duration = Duration::from_secs(5);
/// Between two live messages.
const PACE: Duration = Duration::from_millis(2);
/// A topic outside the stream.
const LIVE: &str = "live";

pub(super) fn measure(dunlin: &Dunlin, readers: u16) -> Result<()> {
    let (mut publisher, mut subscriber) = (dunlin.client("live")?, dunlin.client("listener")?);
    subscriber.subscribe(LIVE)?;
    print_latencies(&mut publisher, &mut subscriber, 0)?;
    let counts = runtime()?.block_on(async {
        let all = try_join_all((0..readers).map(|n| dunlin.reader(n, "first"))).await?;
        let until = tokio::time::Instant::now() + WATCH;
        let reading = try_join_all(all.into_iter().map(|mut reader| {
            tokio::spawn(async move {
                let mut read = 0;
                while until.elapsed().is_zero()
                    && let Ok(more) = timeout_at(until, count(&mut reader)).await
                {
                    read += u64::from(more?);
                    tokio::task::yield_now().await;
                }
                anyhow::Ok((read, reader))
            })
        }));
        let live = move || print_latencies(&mut publisher, &mut subscriber, readers);
        tokio::task::spawn_blocking(live).await??;
        print_memory(&format!("with {readers} readers"), dunlin.pid()?)?;
        reading.await?.into_iter().map(|done| Ok(done?.0)).collect::<Result<Vec<_>>>()
    })?;
    let [all, least] = [counts.iter().sum(), counts.iter().copied().min().unwrap_or(0)]
        .map(|messages: u64| messages / WATCH.as_secs());
    println!("| replay to {readers} readers | {all} per second, {least} to the slowest |");
    Ok(())
}

fn print_latencies(publisher: &mut Client, subscriber: &mut Client, readers: u16) -> Result<()> {
    let (mut tallies, started) = ([Tally::new()?, Tally::new()?], Instant::now());
    while started.elapsed() < WATCH {
        for (topic, tally) in [LIVE, TOPIC].into_iter().zip(&mut tallies) {
            std::thread::sleep(PACE);
            let sent = Instant::now();
            publisher.publish(topic, PAYLOAD_BYTES, 0)?;
            publisher.wait_for_acknowledgements()?;
            if topic == LIVE {
                subscriber.fetch(1, PAYLOAD_BYTES)?;
            }
            tally.record(sent.elapsed().as_nanos() as u64);
        }
    }
    for (what, tally) in ["a live message", "the stream's PUBACK"].into_iter().zip(tallies) {
        let latency = tally.latency();
        let (middle, high) = (latency.p50 / 1e3, latency.p99 / 1e3);
        println!("| {what} with {readers} readers | {middle:.2} ms, p99 {high:.2} ms |");
    }
    Ok(())
}
