//! Compares `can` and `can -f` with the reference authoriser, as the broker's process tests do for the broker.

use anyhow::{Context as _, Result};
use serde_json::json;
use test_kit::authorisation::{Attempt, Generator, REWRITES, TOPICS, manifest};

use super::Ctl;
use crate::cluster::ready_in;

#[test]
fn can_gives_every_spelling_of_a_topic_the_decision_of_the_reference_authoriser() -> Result<()> {
    for seed in 0..2 {
        let (dir, mut random) = (tempfile::tempdir()?, Generator(seed));
        let (manifests, reference) = (dir.path().join("manifests"), random.policy());
        let rewrites = REWRITES.map(|(from, to)| json!({"source": from, "destination": to}));
        let cluster = json!({
            "apiVersion": "mqtt.dunlin.io/v1alpha1", "kind": "MqttCluster", "metadata": {"name": "fleet"},
            "spec": {
                "version": env!("CARGO_PKG_VERSION"), "replicas": 1, "brokerConfig": {"rewrites": rewrites},
                "policy": serde_yaml::from_str::<serde_json::Value>(&reference.settings())?,
            },
        });
        let user = manifest("MqttUser", "ann", "authentication: {password: {}}");
        let stream = manifest("MqttStream", "all", "topics: ['#'], retention: {bytes: 64Mi}");
        let all = format!("{cluster}\n{user}{stream}{}", reference.manifests().concat());
        std::fs::create_dir(&manifests)?;
        std::fs::write(manifests.join("all.yaml"), &all)?;
        let up = ready_in(dir.path(), &manifests)?;
        for action in
            ["Publish", "Publish", "Subscribe", "Subscribe", "Unsubscribe", "Replay", "Receive"]
                .repeat(4)
        {
            let text = match action {
                "Publish" => random.topic(),
                "Receive" => random.pick(&TOPICS).to_owned(),
                _ => {
                    let group = random.pick(&["g", "h"]);
                    random.subscription(group)
                }
            };
            let (client_id, qos) = (random.pick(&["1", "2", "3", "10"]), random.pick(&[0, 1, 2]));
            let by = Attempt { client_id, qos, retain: random.pick(&[true, false]) };
            let flags = match action {
                "Publish" => format!(" -q {qos} --retain={}", by.retain),
                "Subscribe" => format!(" -q {qos}"),
                _ => String::new(),
            };
            let status = i32::from(!reference.allows_spelling(by, action, "", &text));
            for source in ["", " -f manifests"] {
                Ctl(up.state.clone())
                    .says(
                        &format!("can ann {action} {text} -i {client_id}{flags}{source}"),
                        status,
                        &[],
                    )
                    .context(all.clone())?;
            }
        }
    }
    Ok(())
}
