//! Compares `can` and `can -f` with the reference authoriser, as the broker's process tests do for the broker.

use anyhow::{Context as _, Result};
use serde_json::json;
use test_kit::authorisation::{Generator, REWRITES, TOPICS, manifest};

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
                _ => random.subscription("g"),
            };
            let status = i32::from(!reference.allows_spelling(action, "", &text));
            for source in ["", " -f manifests"] {
                Ctl(up.state.clone())
                    .says(&format!("can ann {action} {text}{source}"), status, &[])
                    .context(all.clone())?;
            }
        }
    }
    Ok(())
}
