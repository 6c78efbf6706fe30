//! Replays the golden transcripts in `tests/transcripts/*.txt` under virtual time.
//!
//! `name > PACKET …` is sent by a client and `name < PACKET …` is received, each with its bytes
//! below. The first packet opens the connection. CONNACK shows 3.1.1 return codes as the equivalent
//! reason codes. `name lost` breaks the connection; `name closed` means that the broker closed it.
//! `advance 5s` advances the clock, and `+1.5s` times a broker action within that span.
//! `DUNLIN_TRANSCRIPTS=write` regenerates the broker's lines; review them against the
//! specification.

mod run;
mod script;
mod show;

use std::path::{Path, PathBuf};

fn transcripts() -> Vec<PathBuf> {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/transcripts");
    let entries = std::fs::read_dir(dir).unwrap();
    let mut paths: Vec<_> = entries.map(|entry| entry.unwrap().path()).collect();
    paths.sort();
    paths
}

#[test]
fn every_transcript_matches_the_brokers_behaviour() {
    let is_writing = std::env::var_os("DUNLIN_TRANSCRIPTS").is_some_and(|value| value == "write");
    let mut changed = Vec::new();
    for path in transcripts() {
        let stated = std::fs::read_to_string(&path).unwrap();
        let done = run::replay(&stated, &path.display().to_string());
        if done == stated {
            continue;
        }
        if is_writing {
            std::fs::write(&path, &done).unwrap();
            continue;
        }
        let (number, (old, new)) = first_difference(&stated, &done);
        changed.push(format!("{}:{number}:\n  stated {old:?}\n  done   {new:?}", path.display()));
    }
    assert!(
        changed.is_empty(),
        "if it should be so, write them anew (DUNLIN_TRANSCRIPTS=write) and read them:\n{}",
        changed.join("\n")
    );
}

fn first_difference<'a>(stated: &'a str, done: &'a str) -> (usize, (&'a str, &'a str)) {
    let (mut stated, mut done) = (stated.lines(), done.lines());
    let mut number = 0;
    loop {
        number += 1;
        match (stated.next(), done.next()) {
            (Some(old), Some(new)) if old == new => {}
            (old, new) => return (number, (old.unwrap_or("(end)"), new.unwrap_or("(end)"))),
        }
    }
}

/// The subjects that transcripts must cover, each with identifying packets or reason codes.
const SUBJECTS: &[(&str, &[&str])] = &[
    ("3.1", &["CONNECT v3", "4d 51 49 73 64 70"]),
    ("3.1.1", &["CONNECT v4"]),
    ("5.0", &["CONNECT v5"]),
    ("assigned client id", &["< CONNACK 0x00 assigned_id="]),
    ("server keep alive", &["< CONNACK 0x00 server_keep_alive="]),
    ("unsupported version", &["< CONNACK 0x84", "20 02 00 01"]),
    ("session", &["< CONNACK 0x00 present"]),
    ("qos 1 both ways", &["> PUBACK", "< PUBACK"]),
    (
        "qos 2 both ways",
        &["> PUBREC", "< PUBREC", "> PUBREL", "< PUBREL", "> PUBCOMP", "< PUBCOMP"],
    ),
    ("resend", &["dup"]),
    ("will", &["will=", "will_delay="]),
    ("takeover", &["< DISCONNECT 0x8e"]),
    ("retained", &[" retain"]),
    ("subscription options", &[",nl", ",rap", ",rh1", ",rh2", "sub_id="]),
    ("shared subscription", &["$share/"]),
    ("topic alias", &["> PUBLISH - q0 alias=1", "< PUBLISH - q0 alias=1", "< DISCONNECT 0x94"]),
    ("flow control", &["receive_maximum=1", "< DISCONNECT 0x93"]),
    ("expiry", &["> PUBLISH m q1 #1 expiry=", "expiry="]),
    ("enhanced authentication", &["< AUTH 0x18", "> AUTH 0x19", "< AUTH 0x00", "< CONNACK 0x8c"]),
    ("protocol errors", &["< DISCONNECT 0x81", "< DISCONNECT 0x82"]),
    ("packet size", &["< DISCONNECT 0x95"]),
    ("keep alive", &["< DISCONNECT 0x8d", "> PINGREQ", "< PINGRESP"]),
    ("acl", &["0x87"]),
];

#[test]
fn the_transcripts_cover_their_intended_cases() {
    let all: Vec<_> =
        transcripts().iter().map(|path| std::fs::read_to_string(path).unwrap()).collect();
    assert!(all.len() >= 20, "{} transcripts", all.len());
    let all = all.concat();
    for (subject, words) in SUBJECTS {
        for word in *words {
            assert!(all.contains(word), "no transcript of {subject} has {word:?}");
        }
    }
}
