//! Tests of handshake scheduling, with a mock clock.

use std::future::pending;

use tokio::task::{LocalSet, spawn_local, yield_now};
use tokio::time::{Instant, sleep};

use super::*;
use broker_cluster::inter_thread::AdmissionLimits;

const TIMEOUT: Duration = Duration::from_secs(10);

struct Rig {
    handshakes: Handshakes,
    admission: Arc<Admission>,
    /// The client of each step so far.
    steps: RefCell<Vec<u8>>,
}

fn with_rig(test: impl AsyncFnOnce(Rc<Rig>)) {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let runtime = runtime.enable_time().start_paused(true).build().unwrap();
    let admission = Admission::new(AdmissionLimits::NONE);
    let rig = Rig { handshakes: Handshakes::default(), admission, steps: RefCell::default() };
    LocalSet::new().block_on(&runtime, test(Rc::new(rig)));
}

/// A client with its own address that responds immediately. Returns `None` on timeout.
async fn client(rig: Rc<Rig>, number: u8, mut steps: u32) -> Option<io::Result<()>> {
    let time = ConnectTimer::new(Instant::now().into_std());
    let who = PendingClient { address: Some([10, 0, 0, number].into()), time: &time };
    let handshake = poll_fn(|context| {
        rig.steps.borrow_mut().push(number);
        steps -= 1;
        context.waker().wake_by_ref();
        if steps == 0 { Poll::Ready(Ok(())) } else { Poll::Pending }
    });
    let all = async {
        rig.handshakes.wait_to_begin(&who, &rig.admission, pending()).await?;
        rig.handshakes.drive(&who, handshake, || {}).await
    };
    time.with_timeout(TIMEOUT, all).await
}

/// Runs the clients, and returns their steps.
async fn steps_taken(rig: &Rig) -> Vec<u8> {
    for _ in 0..20 {
        yield_now().await;
    }
    rig.steps.take()
}

#[test]
fn a_turn_has_few_steps_and_started_handshakes_finish_before_new_ones_begin() {
    with_rig(async |rig| {
        for number in 0..6 {
            spawn_local(client(rig.clone(), number, 2));
        }
        assert_eq!(steps_taken(&rig).await, [0, 1, 2, 3]);
        rig.handshakes.begin_batch();
        assert_eq!(steps_taken(&rig).await, [0, 1, 2, 3]);
        // A new client queues behind the waiting ones.
        spawn_local(client(rig.clone(), 6, 1));
        spawn_local(client(rig.clone(), 7, 1));
        assert!(steps_taken(&rig).await.is_empty());
        rig.handshakes.begin_batch();
        assert_eq!(steps_taken(&rig).await, [4, 5, 6, 7]);
    });
}

#[test]
fn clients_that_send_byte_by_byte_do_not_block_new_ones() {
    with_rig(async |rig| {
        for number in 0..5 {
            spawn_local(client(rig.clone(), number, if number < 4 { u32::MAX } else { 1 }));
        }
        let mut steps = steps_taken(&rig).await;
        for _ in 0..=STEPS_PREFERRED {
            rig.handshakes.begin_batch();
            steps.extend(steps_taken(&rig).await);
        }
        assert!(steps.contains(&4), "{steps:?}");
    });
}

#[test]
fn the_handshake_timeout_counts_client_delay_but_not_time_queued_at_the_broker() {
    with_rig(async |rig| {
        let giver = rig.clone();
        spawn_local(async move { giver.handshakes.schedule_batches(|_| {}).await });
        let hold = rig.admission.pause_admission();
        let waiting = spawn_local(client(rig.clone(), 1, 2));
        sleep(TIMEOUT * 2).await;
        assert!(rig.steps.borrow().is_empty() && !waiting.is_finished());
        drop(hold);
        assert!(matches!(waiting.await.unwrap(), Some(Ok(()))));

        let (start, time) = (Instant::now(), ConnectTimer::new(Instant::now().into_std()));
        let who = PendingClient { address: None, time: &time };
        let silent = rig.handshakes.drive(&who, pending::<io::Result<()>>(), || {});
        assert!(time.with_timeout(TIMEOUT, silent).await.is_none());
        assert_eq!(start.elapsed().as_secs(), TIMEOUT.as_secs());
        assert!(rig.handshakes.queue.borrow().is_empty());
    });
}
