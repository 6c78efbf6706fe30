//! Single-use enrolment tokens on a three-broker cluster.

use broker_admin_api::path;

use super::Directory;
use crate::support::broker::Broker;
use crate::support::eventually;

const ONCE: &str = "0123456789abcdef-once";

#[test]
fn a_single_use_token_enrols_only_one_of_three_concurrent_devices_on_three_brokers() {
    let Some(dir) = Directory::new() else { return };
    dir.run(&format!(
        "echo '{ONCE} name=d-* once' > tokens
         request 0 d-0; request 1 d-1; request 2 d-2; request odd valve"
    ));
    let brokers = Broker::cluster_with(3, |raw| dir.configure(raw));
    std::fs::write(dir.path("server.crt"), brokers[0].pki.root_pem()).unwrap();
    let address = |broker: &Broker| {
        broker.process.log("serving enrolment")["address"].as_str().unwrap().to_owned()
    };
    let addresses: Vec<String> = brokers.iter().map(address).collect();
    let ask = |address: &str, file: &str| {
        eventually("the broker decides", || {
            let answer = dir.curl(address, "simpleenroll", &format!("-u :{ONCE} -d @{file}.b64"));
            (answer.status != 503).then_some(answer)
        })
    };
    // A refused request does not use the token up.
    ask(&addresses[0], "odd").is(403, "is valid only for");

    let race = addresses.iter().enumerate().map(|(device, address)| {
        format!(
            "curl -sS --noproxy '*' --cacert server.crt -o /dev/null -w '%{{http_code}} ' \
             -u :{ONCE} -d @{device}.b64 https://{address}/.well-known/est/simpleenroll &\n"
        )
    });
    let statuses = dir.run(&(race.collect::<String>() + "wait"));
    assert!(statuses.matches("200").count() <= 1, "{statuses}");

    // The winner may repeat its request anywhere, as after a lost answer.
    let devices = ["0", "1", "2"].into_iter();
    let winners: Vec<_> = devices.filter(|file| ask(&addresses[0], file).status == 200).collect();
    let [winner] = winners[..] else { panic!("{winners:?}") };
    dir.run(&format!("request thief d-{winner}"));
    for address in &addresses {
        ask(address, winner).is(200, "");
        ask(address, "thief").is(401, "already been used");
    }
    assert!(!brokers[0].call("GET", path::AUDIT, "").1.contains("spent-token"));
}
