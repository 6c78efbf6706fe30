//! Derives the soak test's manifests from the production guide. Pure.

use anyhow::{Context, Result};
use serde_json::{Value, json};

/// The name of the guide's cluster.
pub(super) const CLUSTER: &str = "fleet";
/// The stream that consumer groups read, and the first level of its topics.
pub(super) const STREAM: &str = "jobs";

/// The user that mistakes affect, its Secret and its topic.
pub(super) const VICTIM: &str = "victim";
pub(super) const PASSWORD: &str = "the password of the victim";

/// An object of this cluster.
pub(super) fn object(cluster: &Value, kind: &str, name: &str, mut spec: Value) -> Value {
    spec["clusterRef"] = json!({"name": CLUSTER});
    json!({"apiVersion": cluster["apiVersion"], "kind": kind, "metadata": {"name": name}, "spec": spec})
}

/// The guide's MqttCluster, these users with access to all topics, and a stream.
///
/// Local mode ignores `resources`, so the cluster states the memory budget that a broker derives
/// from the container limit, or from `memory` MiB: three quarters. All other limits are the guide's.
pub(super) fn from_guide(
    guide: &str,
    workers: u8,
    memory: Option<u64>,
    users: &[String],
) -> Result<Vec<Value>> {
    let block = guide.split("```yaml\n").nth(1).and_then(|rest| rest.split("```").next());
    let mut cluster: Value = serde_yaml::from_str(block.context("the guide has no manifest")?)?;
    let limit = cluster["spec"]["resources"]["limits"]["memory"].as_str();
    let gibibytes = limit.and_then(|limit| limit.strip_suffix("Gi")?.parse::<u64>().ok());
    let mebibytes = memory.or(gibibytes.map(|it| it << 10));
    let budget = (mebibytes.context("the guide has no memory limit in Gi")? << 20) / 4 * 3;
    cluster["metadata"] = json!({"name": CLUSTER});
    cluster["spec"]["brokerConfig"]["workers"] = workers.into();
    cluster["spec"]["brokerConfig"]["limits"]["memory_bytes_max"] = budget.into();
    let object = |kind, name: &str, spec| object(&cluster, kind, name, spec);
    let actions = ["Publish", "Subscribe", "Receive", "Replay"];
    let rules = json!([{"effect": "Allow", "actions": actions, "topics": ["#"]}]);
    let acl = json!({"subjects": [{"users": {}}], "rules": rules});
    let stream = json!({"topics": [format!("{STREAM}/#")], "retention": {"bytes": "64Ki"}});
    let mut all =
        vec![cluster.clone(), object("MqttAcl", "all", acl), object("MqttStream", STREAM, stream)];
    let login = json!({"authentication": {"password": {}}});
    all.extend(users.iter().map(|user| object("MqttUser", user, login.clone())));
    let given = json!({"authentication": {"password": {"secretRef": {"name": VICTIM}}}});
    let (metadata, data) = (json!({"name": VICTIM}), json!({"password": PASSWORD}));
    all.push(
        json!({"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "stringData": data}),
    );
    all.push(object("MqttUser", VICTIM, given));
    Ok(all)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_guides_cluster_gains_only_its_workers_and_its_memory_budget() {
        let guide = "Text\n```yaml\nspec: {resources: {limits: {memory: 4Gi}}, replicas: 3}\n```\n";
        let added = json!({"workers": 32, "limits": {"memory_bytes_max": 3_u64 << 30}});
        assert_eq!(
            from_guide(guide, 32, None, &[]).unwrap()[0]["spec"],
            json!({"resources": {"limits": {"memory": "4Gi"}}, "replicas": 3, "brokerConfig": added})
        );
        assert!(from_guide("```yaml\nspec: {replicas: 3}\n```", 1, None, &[]).is_err());
    }
}
