//! Process-wide fsync failures, injected by a preloaded library.

use std::fs::{self, File, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::support::broker::Broker;
use crate::support::client::{CONNACK, Client, PUBACK, connect, packet};
use crate::support::eventually;
use crate::support::process::PROGRAM;

/// Makes every sync fail while the file specified in the environment exists. That file may limit
/// the failures to paths that contain a word. With an offset too, reads of that byte fail instead.
const FAILING: &str = r#"
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

static int fails(int descriptor, long offset, long bytes)
{
	char wanted[256] = "", link[64], path[4096] = "";
	long bad = -1;
	FILE *order = fopen(getenv("SYNC_FAILS_WITH"), "r");
	if (!order)
		return 0;
	fscanf(order, "%255s %ld", wanted, &bad);
	fclose(order);
	snprintf(link, sizeof link, "/proc/self/fd/%d", descriptor);
	readlink(link, path, sizeof path - 1);
	return strstr(path, wanted) && bad >= offset && bad - offset < bytes;
}

ssize_t pread64(int descriptor, void *buffer, size_t bytes, off_t offset)
{
	struct stat file;
	if (fails(descriptor, offset, bytes) || (fstat(descriptor, &file) == 0 && file.st_mode & S_ISVTX)) {
		errno = EIO;
		return -1;
	}
	return syscall(SYS_pread64, descriptor, buffer, bytes, offset);
}

int fdatasync(int descriptor)
{
	if (fails(descriptor, -1, 1)) {
		errno = EIO;
		return -1;
	}
	return syscall(SYS_fdatasync, descriptor);
}

int fsync(int descriptor)
{
	if (fails(descriptor, -1, 1)) {
		errno = EIO;
		return -1;
	}
	return syscall(SYS_fsync, descriptor);
}
"#;

/// A wrapper that makes the broker's fsync fail while `switch` exists. Files with the sticky bit
/// are always unreadable.
pub(super) fn program(dir: &Path, switch: &Path) -> PathBuf {
    let (source, library) = (dir.join("failing.c"), dir.join("failing.so"));
    fs::write(&source, FAILING).unwrap();
    let mut compiler = Command::new("cc");
    compiler.args(["-shared", "-fPIC", "-o"]).arg(&library).arg(&source);
    assert!(compiler.status().unwrap().success(), "a C compiler is needed");
    let program = dir.join("broker");
    let script = format!(
        "#!/bin/sh\nexport LD_PRELOAD={} SYNC_FAILS_WITH={}\nexec {PROGRAM} \"$@\"\n",
        library.display(),
        switch.display()
    );
    fs::write(&program, script).unwrap();
    fs::set_permissions(&program, Permissions::from_mode(0o755)).unwrap();
    program
}

/// PUBLISH of QoS 1, retained.
fn retain(client: &mut Client, payload: &[u8]) {
    client.send(&packet(0x33, &[&[0, 1, b'r', 0, 1, 0][..], payload].concat()));
}

#[test]
fn a_failed_fsync_ends_the_process_and_unsynced_messages_are_not_acknowledged() {
    let dir = tempfile::tempdir().unwrap();
    let switch = dir.path().join("fails");
    // Early: a process that another test starts meanwhile keeps the script busy until its exec.
    let failing = program(dir.path(), &switch);
    let mut broker = Broker::founded();
    broker.process.stop();
    broker.process.binary = failing;
    broker.restart();
    let enter = |broker: &Broker| {
        eventually("a client comes in", || {
            let mut client = Client::try_plain(broker.process.listener("plain")).ok()?;
            client.try_send(&connect("c", Some("pump"), b"secret", true)).ok()?;
            let answer = client.receive()?;
            (answer.kind() == CONNACK && answer.body[1] == 0).then_some(client)
        })
    };
    let mut publisher = enter(&broker);
    retain(&mut publisher, b"kept");
    publisher.expect(PUBACK);

    File::create(&switch).unwrap();
    retain(&mut publisher, b"lost");
    while let Some(packet) = publisher.receive() {
        let code = packet.body.get(2).copied().unwrap_or(0);
        assert!(packet.kind() != PUBACK || code >= 0x80, "acknowledged: {packet:?}");
    }
    assert_eq!(broker.process.wait().code(), Some(1), "it ends by itself");
    broker.process.log("writing the log failed; this broker must stop");

    fs::remove_file(&switch).unwrap();
    broker.restart();
    let mut subscriber = enter(&broker);
    subscriber.subscribe("r", 0);
    // An unacknowledged message may survive, but only intact.
    let (topic, payload) = subscriber.message();
    assert!(topic == "r" && [&b"kept"[..], b"lost"].contains(&&payload[..]), "{payload:?}");
}
