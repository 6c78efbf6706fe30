//! Tests request/response with `mosquitto_rr`.

use e2e::subprocess::run;

use crate::standalone::Standalone;

/// Sends an MQTT 5.0 request with a Response Topic and Correlation Data; a subscriber replies.
#[test]
fn a_request_of_mosquitto_rr_gets_its_response() {
    if !test_kit::has(&["mosquitto_rr"]) {
        return;
    }
    let broker = Standalone::start().expect("a broker");
    let account = format!(
        "-V mqttv5 -h localhost -p {} --cafile {} -u bob -P bob",
        broker.mqtts,
        broker.file("tls.crt")
    );
    // %R is the Response Topic, %D the Correlation Data. The responder's persistent session queues
    // the request until it reconnects.
    let script = format!(
        "cd {}\n\
         mosquitto_sub {account} -i responder -c -q 1 -t own/request -E\n\
         (mosquitto_sub {account} -i responder -c -q 1 -t own/request -C 1 -W 60 -F '%R %D %p' > request\n\
          read -r topic correlation payload < request\n\
          mosquitto_pub {account} -t \"$topic\" -q 1 -D publish correlation-data \"$correlation\" -m \"answer to $payload\") &\n\
         answer=$(mosquitto_rr {account} -t own/request -e own/response -q 1 -m question \
           -D publish correlation-data 42 -W 60 -F '%p %D')\n\
         wait\n\
         test \"$answer\" = 'answer to question 42' || {{ echo \"got: $answer\"; exit 1; }}\n",
        broker.file("")
    );
    run("bash", &["-c", &script]).expect("the client succeeds");
}
