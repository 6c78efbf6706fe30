//! Mosquitto-compatible start-up and signal handling.

use std::fs::Permissions;
use std::io::{BufRead as _, BufReader};
use std::net::{Ipv6Addr, SocketAddr, TcpListener};
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, chown};
use std::os::unix::net::{SocketAddr as UnixAddress, UnixDatagram};
use std::process::{Command, Stdio};

use test_kit::Process;
use test_kit::free_port;

use crate::support::client::Client;
use crate::support::mosquitto::{Mosquitto, publish};
use crate::support::{DEADLINE, eventually};

const OPEN: &str = "listener PORT 127.0.0.1\nallow_anonymous true\n";

#[test]
fn systemd_is_notified_of_readiness_reload_and_shutdown() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("notify");
    let name = format!("dunlin-test-{}", std::process::id());
    for (variable, address) in [
        (path.to_str().unwrap().to_owned(), UnixAddress::from_pathname(&path).unwrap()),
        (format!("@{name}"), UnixAddress::from_abstract_name(&name).unwrap()),
    ] {
        let socket = UnixDatagram::bind_addr(&address).unwrap();
        socket.set_read_timeout(Some(DEADLINE)).unwrap();
        let told = || {
            let mut bytes = [0; 200];
            let length = socket.recv(&mut bytes).unwrap();
            String::from_utf8(bytes[..length].to_vec()).unwrap()
        };
        let broker = Mosquitto::new();
        let mut command = broker.command(&["-p", "PORT"]);
        let mut child = Process::spawn(command.env("NOTIFY_SOCKET", variable)).unwrap();
        assert_eq!(told(), "READY=1");
        Client::try_plain(broker.address).unwrap();
        let signal = |name: &str| assert!(test_kit::signal(name, child.id()));
        signal("HUP");
        let reloading = told();
        let (state, since) = reloading.split_once("\nMONOTONIC_USEC=").unwrap();
        assert!(state == "RELOADING=1" && since.parse::<u64>().is_ok(), "{reloading}");
        assert_eq!(told(), "READY=1");
        signal("TERM");
        assert_eq!(told(), "STOPPING=1");
        assert!(child.wait().unwrap().success());
    }
}

#[test]
fn the_systemd_watchdog_receives_keepalives() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("notify");
    let socket = UnixDatagram::bind(&path).unwrap();
    socket.set_read_timeout(Some(DEADLINE)).unwrap();
    let broker = Mosquitto::new();
    let mut command = broker.command(&["-p", "PORT"]);
    command.env("NOTIFY_SOCKET", &path).env("WATCHDOG_USEC", "100000");
    let _child = Process::spawn(&mut command).unwrap();
    for expected in ["READY=1", "WATCHDOG=1", "WATCHDOG=1", "WATCHDOG=1"] {
        let mut bytes = [0; 200];
        let length = socket.recv(&mut bytes).unwrap();
        assert_eq!(&bytes[..length], expected.as_bytes());
    }
}

#[test]
fn sigusr1_and_sigusr2_are_logged_and_do_not_stop_the_broker() {
    let mut broker = Mosquitto::new();
    broker.start(&["-p", "PORT"]);
    let mut client = broker.client("c", None, b"");
    client.subscribe("t", 0);
    broker.signal("USR1");
    broker.log("nothing is saved");
    broker.signal("USR2");
    broker.log_with(&["USR2", "clients=1", "subscriptions=1"]);
    client.ping();
    assert_eq!(broker.stop().code(), Some(0));
    broker.start_with(&format!("persistence true\npersistence_location .\n{OPEN}"));
    broker.signal("USR1");
    broker.log("already on disk");
}

#[test]
fn in_daemon_mode_the_parent_exits_once_the_broker_listens_or_has_failed() {
    let broker = Mosquitto::new();
    broker.write("m.conf", &format!("pid_file pid\nlog_dest file m.log\n{OPEN}"));
    // The output closes on exit: the daemon does not hold it open.
    let output = broker.command(&["-d", "-c", "m.conf"]).output().unwrap();
    assert!(output.status.success() && output.stderr.is_empty(), "{output:?}");
    Client::try_plain(broker.address).unwrap();
    let pid = std::fs::read_to_string(broker.path("pid")).unwrap();
    let session = std::fs::read_to_string(format!("/proc/{}/stat", pid.trim())).unwrap();
    let session = session.rsplit(") ").next().unwrap().split(' ').nth(3).unwrap().to_owned();
    assert!(test_kit::signal("TERM", pid.trim()));
    eventually("it ends", || !broker.path("pid").exists());
    assert_eq!(session, pid.trim(), "it has a session of its own");

    broker.write("m.conf", &format!("password_file missing\n{OPEN}"));
    let output = broker.command(&["-d", "-c", "m.conf"]).output().unwrap();
    let text = String::from_utf8(output.stderr).unwrap();
    assert!(output.status.code() == Some(1) && text.contains("missing"), "{text}");
}

#[test]
fn each_command_line_port_listens_on_ipv4_and_ipv6_loopback() {
    let mut broker = Mosquitto::new();
    let (second, port) = (free_port(), broker.address.port());
    broker.start(&["-p", "PORT", "-p", &second.to_string()]);
    let has_ipv6 = TcpListener::bind((Ipv6Addr::LOCALHOST, 0)).is_ok();
    for port in [port, second] {
        for host in ["127.0.0.1", "::1"].into_iter().take(if has_ipv6 { 2 } else { 1 }) {
            let address = SocketAddr::new(host.parse().unwrap(), port);
            let mut client = Client::plain(address);
            assert_eq!(client.connect("c", None, b""), 0, "{address}");
        }
    }
}

#[test]
fn a_configuration_is_tested_without_a_start() {
    let broker = Mosquitto::new();
    broker.write("m.conf", &format!("acl_file acl\n{OPEN}"));
    broker.write("acl", "topic read #\n");
    let test = || broker.command(&["-c", "m.conf", "--test-config"]).output().unwrap();
    let output = test();
    assert!(output.status.success(), "{output:?}");
    assert_eq!(output.stdout, b"Configuration file is OK.\n");
    broker.write("acl", "topic reed #\n");
    let output = test();
    let text = String::from_utf8(output.stderr).unwrap();
    assert!(output.status.code() == Some(1) && text.contains("acl:1"), "{text}");
    assert_eq!(std::fs::read_dir(broker.path("tmp")).unwrap().count(), 0, "nothing is left behind");
}

#[test]
fn startup_waits_for_a_lock_being_released_and_names_a_process_that_keeps_holding_it() {
    let mut broker =
        Mosquitto::started(&format!("persistence true\npersistence_location .\n{OPEN}"));
    assert_eq!(broker.stop().code(), Some(0));
    let lock = std::fs::File::open(broker.path("dunlin/lock")).unwrap();
    lock.try_lock().unwrap();
    let output = broker.command(&["-c", "m.conf"]).output().unwrap();
    let text = String::from_utf8(output.stderr).unwrap();
    let holder = format!("in use by process {} (", std::process::id());
    let end = text.lines().last().unwrap();
    assert!(output.status.code() == Some(1) && end.contains(&holder), "{text}");

    let mut command = broker.command(&["-c", "m.conf"]);
    let mut child = Process::spawn(command.stderr(Stdio::piped())).unwrap();
    let mut lines = BufReader::new(child.stderr.take().unwrap()).lines().map_while(Result::ok);
    assert!(lines.any(|line| line.contains("waiting for up to")));
    drop(lock);
    Client::plain(broker.address);
    assert!(test_kit::signal("TERM", child.id()));
    assert!(child.wait().unwrap().success());
}

fn id_of(user: &str) -> Option<u32> {
    let id = Command::new("id").args(["-u", user]).output().ok()?;
    String::from_utf8(id.stdout).unwrap().trim().parse().ok()
}

/// Files for a broker that drops privileges to `nobody`: some for that user, some only for root.
fn shared_with_nobody(port: u16) -> Option<(Mosquitto, u32)> {
    let nobody = id_of("nobody")?;
    let mut broker = Mosquitto::new();
    broker.address.set_port(port);
    let open = |name: &str, mode| {
        std::fs::set_permissions(broker.path(name), Permissions::from_mode(mode)).unwrap();
    };
    for name in ["log", "data"] {
        std::fs::create_dir(broker.path(name)).unwrap();
        chown(broker.path(name), Some(nobody), None).ok()?;
    }
    std::fs::create_dir(broker.path("run")).unwrap();
    broker.write("passwd", "");
    open("passwd", 0o600);
    open("", 0o755);
    broker.write(
        "m.conf",
        "user nobody\npid_file run/pid\npersistence true\npersistence_location data\n\
         log_dest file log/m.log\nlog_dest stderr\npassword_file passwd\n\
         listener PORT 127.0.0.1\nallow_anonymous true\n",
    );
    Some((broker, nobody))
}

#[test]
fn a_broker_started_as_root_drops_privileges_to_the_configured_user_and_keeps_working() {
    let mut privileged = (600..1_024).rev();
    let port = privileged.find(|port| TcpListener::bind(("127.0.0.1", *port)).is_ok());
    let is_root = std::fs::metadata("/proc/self").unwrap().uid() == 0;
    let ready = port.filter(|_| is_root).and_then(shared_with_nobody);
    let Some((mut broker, nobody)) = ready else {
        return test_kit::left_out("running as root, to become the user nobody");
    };
    broker.start(&["-c", "m.conf"]);
    broker.log_with(&["passwd", "cannot be reloaded"]);
    let pid = std::fs::read_to_string(broker.path("run/pid")).unwrap();
    let threads = std::fs::read_dir(format!("/proc/{}/task", pid.trim())).unwrap();
    let ids = format!("Uid:\t{nobody}\t{nobody}\t{nobody}\t{nobody}\n");
    for thread in threads {
        let status = std::fs::read_to_string(thread.unwrap().path().join("status")).unwrap();
        assert!(status.contains(&ids), "{status}");
    }
    let mut client = broker.client("c", None, b"");
    publish(&mut client, "t", true);
    std::fs::rename(broker.path("log/m.log"), broker.path("log/old")).unwrap();
    broker.signal("HUP");
    broker.log_with(&["passwd", "policy files rejected; keeping the old policy"]);
    eventually("a new log file", || broker.path("log/m.log").exists());
    for name in ["log/old", "log/m.log", "data/dunlin", "data/dunlin/lock"] {
        assert_eq!(std::fs::metadata(broker.path(name)).unwrap().uid(), nobody, "{name}");
    }
    assert_eq!(broker.stop().code(), Some(0));
    assert_eq!(std::fs::read(broker.path("run/pid")).unwrap(), b"", "its folder is root's");

    chown(broker.path("data/dunlin"), Some(0), None).unwrap();
    std::fs::set_permissions(broker.path("data/dunlin"), Permissions::from_mode(0o700)).unwrap();
    let output = broker.command(&["-c", "m.conf"]).output().unwrap();
    let text = String::from_utf8(output.stderr).unwrap();
    assert!(output.status.code() == Some(1) && text.contains("chown -R nobody"), "{text}");
}

#[test]
fn without_a_user_root_drops_to_mosquitto_if_that_user_owns_the_data_dir() {
    let is_root = std::fs::metadata("/proc/self").unwrap().uid() == 0;
    let Some(mosquitto) = id_of("mosquitto").filter(|_| is_root) else {
        return test_kit::left_out("running as root, with Debian's package mosquitto");
    };
    let mut broker = Mosquitto::new();
    let conf = "listener PORT 127.0.0.1\nallow_anonymous true\npersistence true\npersistence_location data\nlistener 0 m.sock\n";
    broker.write("m.conf", conf);
    std::fs::create_dir(broker.path("data")).unwrap();
    std::fs::set_permissions(broker.path(""), Permissions::from_mode(0o755)).unwrap();
    let is_run_by = |broker: &Mosquitto, user: u32| {
        let status = std::fs::read_to_string(format!("/proc/{}/status", broker.id())).unwrap();
        status.contains(&format!("Uid:\t{user}\t{user}\t{user}\t{user}\n"))
    };
    broker.start(&["-c", "m.conf"]);
    broker.log("user: the broker stays root");
    assert!(is_run_by(&broker, 0));
    broker.stop();

    std::fs::remove_dir_all(broker.path("data/dunlin")).unwrap();
    chown(broker.path("data"), Some(mosquitto), None).unwrap();
    broker.start(&["-c", "m.conf"]);
    assert!(is_run_by(&broker, mosquitto));
    // Root owns the socket's directory.
    for name in ["data/dunlin", "m.sock"] {
        assert_eq!(std::fs::metadata(broker.path(name)).unwrap().uid(), mosquitto, "{name}");
    }
    broker.signal("HUP");
    broker.log("policy files applied");
    broker.stop();
    assert!(broker.lines_with("at the next start").is_empty(), "nothing has changed");

    // As that user, a reload could not detect a removed user.
    broker.write("m.conf", &format!("acl_file acl\n{conf}"));
    broker.write("acl", "topic read #\n");
    std::fs::set_permissions(broker.path("acl"), Permissions::from_mode(0o600)).unwrap();
    broker.start(&["-c", "m.conf"]);
    assert!(is_run_by(&broker, 0));
    broker.log("could not read");
}
