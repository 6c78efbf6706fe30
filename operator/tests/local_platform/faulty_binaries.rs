//! Tests local mode with faulty broker binaries.

use super::support::LocalFixture;

#[test]
fn a_crashing_broker_is_restarted_with_backoff_and_its_log_is_shown() {
    let script = "#!/bin/sh\nif [ \"$1\" = --version ]; then echo mqtt-broker 99.0.0; exit; fi\necho no room for a broker here >&2\nexit 3\n";
    let mut env = LocalFixture::with_script(script);
    env.up();
    env.until_printed("fleet-0: exited with code 3; restarting in 500 ms");
    env.until_printed("no room for a broker here");
    env.until_printed("fleet-0: exited with code 3; restarting in 1.0 s");
    env.until("a condition", || {
        env.condition("mqc", "fleet", "Available").1.contains("exited with code 3, ")
    });
    env.stop();
}

#[test]
fn a_program_that_is_not_a_broker_is_reported() {
    let mut env = LocalFixture::with_script("#!/bin/sh\necho something else\n");
    env.up();
    assert_eq!(env.ended(), Some(1));
    let printed = env.printed();
    assert!(
        printed.contains("is not mqtt-broker: --version printed \"something else\""),
        "{printed}"
    );
}

#[test]
fn a_second_signal_forces_a_broker_that_does_not_stop_to_exit() {
    let script = "#!/bin/sh\nif [ \"$1\" = --version ]; then echo mqtt-broker 99.0.0; exit; fi\ntrap '' TERM\nwhile true; do sleep 1; done\n";
    let mut env = LocalFixture::with_script(script);
    env.up();
    env.until_printed("fleet-2: started");
    test_kit::signal("TERM", env.operator_pid());
    env.until_printed("stopping the brokers");
    test_kit::signal("TERM", env.operator_pid());
    assert_eq!(env.ended(), Some(0));
}

#[test]
fn the_log_of_a_running_broker_is_rotated() {
    let script = "#!/bin/sh\nif [ \"$1\" = --version ]; then echo mqtt-broker 99.0.0; exit; fi\nhead -c 17000000 /dev/zero\ncat\necho stopped\n";
    let mut env = LocalFixture::with_script(script);
    env.edit("cluster.yaml", "replicas: 3", "replicas: 1");
    env.up();
    let size = |log| env.state(log).metadata().map_or(0, |it| it.len());
    env.until("a rotation", || {
        size("logs/fleet-0.log.1") > 16 << 20 && size("logs/fleet-0.log") < 1 << 20
    });
    env.stop();
    let log = env.read("logs/fleet-0.log");
    assert!(log.len() < 1 << 20 && log.ends_with("stopped\n"));
}
