//! Loads and caches the stream chunks that readers are waiting for. IO.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::sync::Arc;
use std::time::Duration;

use broker_core::state::ReplicatedState;
use broker_core::state::streams::Body;
use openraft::{AsyncRuntime, Instant};

use crate::Environment;

/// Chunk cache size.
const CACHED_BYTES_MAX: usize = 16 << 20;

/// Bytes loaded per batch.
const LOAD_BYTES: usize = 1 << 20;

/// Minimum time in the cache, so that a chunk's reader can run. This limits a broker's readers to
/// 800 MiB/s in total.
const STAY_MIN: Duration = Duration::from_millis(20);

/// Idle time after which the cache is freed.
const IDLE: Duration = Duration::from_secs(10);

/// Runs for as long as the broker does.
pub(crate) async fn load_chunks<E: Environment>(state: Arc<ReplicatedState>) {
    let wanted = || poll_fn(|context| state.streams().poll_load_requests(context.waker()));
    let bytes_of = |bodies: &[Body]| bodies.iter().map(|body| body.bytes().len()).sum::<usize>();
    loop {
        wanted().await;
        let (mut cached, mut bytes) = (VecDeque::new(), 0);
        while E::Runtime::timeout(IDLE, wanted()).await.is_ok() {
            let own = Arc::clone(&state);
            let loaded = E::blocking(move || Ok(own.streams().load_requested(LOAD_BYTES))).await;
            let Ok(bodies) = loaded else { return };
            bytes += bytes_of(&bodies);
            cached.push_back((<E::Runtime as AsyncRuntime>::Instant::now(), bodies));
            while bytes > CACHED_BYTES_MAX
                && cached.len() > 1
                && let Some((loaded_at, oldest)) = cached.pop_front()
            {
                if let Some(rest) = STAY_MIN.checked_sub(loaded_at.elapsed()) {
                    E::Runtime::sleep(rest).await;
                }
                bytes -= bytes_of(&oldest);
            }
        }
    }
}
