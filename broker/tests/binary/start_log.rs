//! Log content and destinations, and non-blocking logging with a slow reader.

use std::io::{BufRead as _, BufReader};
use std::process::Stdio;

use test_kit::Process;

use crate::support::client::Client;
use crate::support::eventually;
use crate::support::mosquitto::Mosquitto;

const OPEN: &str = "listener PORT 127.0.0.1\nallow_anonymous true\n";

#[test]
fn verbose_logging_covers_the_broker_and_only_explicitly_named_libraries() {
    let mut broker = Mosquitto::new();
    broker.start(&["-v", "-p", "PORT"]);
    drop(broker.client("c", None, b""));
    broker.log_with(&["DEBUG", "connection ended"]);
    assert_eq!(broker.stop().code(), Some(0));
    let lines = broker.lines();
    let own =
        |line: &String| [" broker::", " broker_", "mqtt_broker"].iter().any(|it| line.contains(it));
    let foreign: Vec<_> = lines.iter().filter(|line| !own(line)).collect();
    assert!(foreign.is_empty(), "{foreign:#?}");

    let mut named = broker.command(&["-p", "PORT"]);
    named.env("RUST_LOG", "info,openraft=debug").stderr(Stdio::piped());
    let mut child = Process::spawn(&mut named).unwrap();
    let mut lines = BufReader::new(child.stderr.take().unwrap()).lines().map_while(Result::ok);
    assert!(lines.any(|line| line.contains("DEBUG") && line.contains("openraft")));
}

#[test]
fn an_unread_log_blocks_no_client_and_later_reports_the_dropped_lines() {
    let broker = Mosquitto::new();
    let mut command = broker.command(&["-v", "-p", "PORT"]);
    let mut child = Process::spawn(command.stderr(Stdio::piped())).unwrap();
    Client::plain(broker.address);
    // Each of these is logged, which overflows the pipe and the queue.
    let long = "c".repeat(60_000);
    for _ in 0..60 {
        broker.client(&long, None, b"").ping();
    }
    let (sender, lines) = std::sync::mpsc::sync_channel(100_000);
    let stderr = BufReader::new(child.stderr.take().unwrap());
    std::thread::spawn(move || stderr.lines().try_for_each(|line| sender.send(line.unwrap())));
    // Until the queue has drained, it may drop the last line too.
    let missing = eventually("the missing lines are counted", || {
        drop(broker.client("c", None, b""));
        lines.try_iter().find(|line| line.contains("log lines were dropped"))
    });
    assert!(missing.contains("lines="), "{missing}");
    assert!(test_kit::signal("TERM", child.id()));
    assert!(child.wait().unwrap().success());
    let last = lines.iter().last().unwrap();
    assert!(last.contains("stopped"), "the last line comes out: {last}");
}

#[test]
fn the_log_file_is_reopened_on_sighup_for_logrotate() {
    let mut broker = Mosquitto::new();
    let lines = "log_dest file m.log\nlog_timestamp_format T%Y:\n";
    broker.start_with(&format!("{lines}{OPEN}"));
    let holds = |name: &str, text: &str| {
        let path = broker.path(name);
        eventually(text, || std::fs::read_to_string(&path).ok().filter(|all| all.contains(text)))
    };
    let text = holds("m.log", "started");
    assert!(text.lines().all(|line| line.starts_with("T2")), "{text}");
    std::fs::rename(broker.path("m.log"), broker.path("m.log.1")).unwrap();
    broker.signal("HUP");
    holds("m.log", "policy files applied");
    assert!(!holds("m.log.1", "started").contains("policy files applied"));
    assert_eq!(broker.stop().code(), Some(0));
    assert!(std::fs::read_to_string(broker.path("m.log")).unwrap().contains("stopped"));
    assert_eq!(broker.lines(), Vec::<String>::new(), "standard error is not named");
}

#[test]
fn a_failed_start_prints_its_reason_regardless_of_log_settings() {
    let broker = Mosquitto::new();
    for (arguments, conf) in [
        (&["-q", "-c", "m.conf"][..], ""),
        (&["-c", "m.conf"], "log_dest none\n"),
        (&["-c", "m.conf"], "log_type none\n"),
        (&["-c", "m.conf"], "log_dest file m.log\n"),
    ] {
        broker.write("m.conf", &format!("{conf}{OPEN}password_file missing\n"));
        let output = broker.command(arguments).output().unwrap();
        let text = String::from_utf8(output.stderr).unwrap();
        assert_eq!((output.status.code(), text.lines().count()), (Some(1), 1), "{text}");
        assert!(text.starts_with("mqtt-broker: ") && text.contains("missing"), "{text}");
    }
    let log = std::fs::read_to_string(broker.path("m.log")).unwrap();
    assert!(log.contains("missing"), "who reads the log file sees it too: {log}");
}

#[test]
fn a_log_file_that_cannot_be_written_does_not_end_the_start() {
    let broker = Mosquitto::started(&format!("log_dest file no/such/folder\n{OPEN}"));
    broker.log("cannot open the log file no/such/folder");
}
