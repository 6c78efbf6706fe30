//! Runs the storage threads' jobs as tasks, with the disk's latency before each step.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use broker_cluster::storage::{Job, JobHandle, Next};
use broker_process::poison_free_lock::lock;
use openraft::AsyncRuntime;
use tokio::sync::Notify;

use super::mount::Mount;
use crate::environment::{sleep, spawn};
use crate::runtime::{SimInstant, SimRuntime};

/// The half-open range of fsync latency, in milliseconds.
const SYNC: (u64, u64) = (1, 6);

/// The fsync latency range of a slow disk.
const SLOW_SYNC: (u64, u64) = (50, 900);

/// How often a job checks whether a hung disk has recovered.
const HUNG_POLL: Duration = Duration::from_millis(50);

struct Task {
    /// `None` during a step, and once it is done.
    job: Mutex<Option<Job>>,
    wake: Notify,
}

struct Handle(Arc<Task>);

pub(super) fn start(mount: Mount, job: Job) -> Box<dyn JobHandle> {
    let task = Arc::new(Task { job: Mutex::new(Some(job)), wake: Notify::new() });
    spawn(Arc::clone(&task).run(mount));
    Box::new(Handle(task))
}

impl Task {
    async fn run(self: Arc<Self>, mount: Mount) {
        loop {
            let (least, most) = if mount.disk.volume().is_slow { SLOW_SYNC } else { SYNC };
            let latency = mount.disk.volume().random.millis(least, most);
            sleep(latency).await;
            while mount.disk.volume().is_hung && !mount.process.is_over() {
                sleep(HUNG_POLL).await;
            }
            match self.steps(false) {
                Next::Idle(None) => self.wake.notified().await,
                Next::Idle(Some(time)) => {
                    _ = SimRuntime::timeout(time, self.wake.notified()).await;
                }
                Next::Retry(pause) => sleep(pause).await,
                Next::Now | Next::Done => return,
            }
        }
    }

    /// Runs steps until the job waits or is done.
    fn steps(&self, is_closing: bool) -> Next {
        let Some(mut job) = lock(&self.job).take() else { return Next::Done };
        loop {
            match job(is_closing) {
                Next::Now => {}
                Next::Done => return Next::Done,
                wait => {
                    *lock(&self.job) = Some(job);
                    return wait;
                }
            }
        }
    }
}

impl JobHandle for Handle {
    fn wake(&self) {
        self.0.wake.notify_one();
    }

    fn finish(&self) {
        self.0.steps(true);
        self.wake();
    }
}

impl Drop for Handle {
    fn drop(&mut self) {
        // The runtime is gone once the simulation has ended.
        if SimInstant::try_now().is_some() {
            self.finish();
        }
    }
}

impl std::fmt::Debug for Handle {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("job")
    }
}
