//! Critical tasks and threads, whose panic stops the process. Layer: bottom.
//!
//! A panic normally ends only its own task or thread. The broker would then hang with its ports
//! still open.

use std::any::Any;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::LazyLock;

use futures::FutureExt as _;
use tokio::sync::watch;

/// The first critical panic.
static FAILURE: LazyLock<watch::Sender<Option<String>>> = LazyLock::new(watch::Sender::default);

/// Runs a task whose panic stops the process.
pub fn task<T>(name: &str, task: impl Future<Output = T>) -> impl Future<Output = T> {
    // An `async fn` would store the task twice, and spawning would copy both on the stack.
    let task = AssertUnwindSafe(Box::pin(task)).catch_unwind();
    task.map(|ended| ended.unwrap_or_else(|panic| report_panic(name, panic)))
}

/// Runs a thread body whose panic stops the process.
pub fn thread<T>(name: &str, work: impl FnOnce() -> T) -> T {
    catch_unwind(AssertUnwindSafe(work)).unwrap_or_else(|panic| report_panic(name, panic))
}

/// Waits for a critical task to panic, and returns its name and message. Cancel-safe.
pub async fn wait_for_panic() -> String {
    let mut failure = FAILURE.subscribe();
    match failure.wait_for(Option::is_some).await {
        Ok(reason) => reason.clone().unwrap_or_default(),
        // The sender lives as long as the process.
        Err(_) => std::future::pending().await,
    }
}

/// Extracts the message from a panic payload.
pub fn panic_message(panic: &(dyn Any + Send)) -> &str {
    match (panic.downcast_ref::<String>(), panic.downcast_ref::<&str>()) {
        (Some(text), _) => text,
        (None, Some(text)) => text,
        (None, None) => "no message",
    }
}

fn report_panic(name: &str, panic: Box<dyn Any + Send>) -> ! {
    let message = panic_message(&*panic);
    tracing::error!(name, panic = message, "stopping the broker: a critical task panicked");
    let reason = format!("{name} has panicked: {message}");
    FAILURE.send_if_modified(|first| {
        let is_first = first.is_none();
        first.get_or_insert(reason);
        is_first
    });
    resume_unwind(panic)
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    /// Set in the process that may fail.
    const MAY_FAIL: &str = "DUNLIN_TEST_VITAL";

    /// The failure state is process-wide, and other tests share this process.
    #[test]
    fn a_panic_in_a_critical_task_or_thread_is_reported_with_its_name() {
        if std::env::var_os(MAY_FAIL).is_some() {
            return fail_twice();
        }
        let (_, module) = module_path!().split_once("::").unwrap();
        let name =
            format!("{module}::a_panic_in_a_critical_task_or_thread_is_reported_with_its_name");
        let mut itself = Command::new(std::env::current_exe().unwrap());
        let output = itself.args(["--exact", &name]).env(MAY_FAIL, "1").output().unwrap();
        let said = String::from_utf8_lossy(&output.stdout);
        assert!(output.status.success() && said.contains("1 passed"), "{said}");
    }

    fn fail_twice() {
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        let writer = std::thread::spawn(|| thread::<()>("the writer", || panic!("odd {}", 1)));
        assert!(writer.join().is_err());
        runtime.block_on(async {
            assert!(tokio::spawn(task::<()>("a task", async { panic!("later") })).await.is_err());
            assert_eq!(wait_for_panic().await, "the writer has panicked: odd 1");
        });
    }
}
