//! Compares a cluster without faults with a reference model of one broker.

mod broker;
mod clients;
mod generator;
#[cfg(test)]
mod mosquitto_test;
mod script;
mod search;
mod simulated;
mod work_queue;

use clients::Network;
use script::Script;

/// The network timings tried for each shorter script, because a race may need another one.
const SHRINK_TIMINGS: u64 = 3;

/// Runs the script of a seed on a simulated cluster.
///
/// # Errors
/// An observation that is impossible in the model, and the script, shortened if `shrinks` is set.
pub fn check_model(seed: u64, shrinks: bool) -> Result<(), String> {
    let mut script = generator::generate(seed);
    let Err(mut error) = simulated::check(&script, seed) else { return Ok(()) };
    if shrinks {
        script.shrink(|shorter| {
            let mut timings = seed..seed + SHRINK_TIMINGS;
            timings
                .find_map(|it| simulated::check(shorter, it).err())
                .map(|it| error = it)
                .is_some()
        });
    }
    Err(format!("{error}\n{script}"))
}

async fn compare<N: Network>(network: N, script: &Script, seed: u64) -> Result<(), String> {
    let seen = clients::run(network, script, seed).await.map_err(|error| error.to_string())?;
    search::check(script, &seen, N::IS_MOSQUITTO)?;
    work_queue::check(script, &seen, N::IS_MOSQUITTO)
}
