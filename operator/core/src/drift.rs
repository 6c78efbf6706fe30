//! Detects drift between built and live objects, ignoring API server normalisation. Pure.

use operator_api::measure;
use serde_json::{Number, Value};

/// Fields that hold quantities, or are one.
const QUANTITIES: [&str; 6] =
    ["limits", "requests", "overhead", "capacity", "sizeLimit", "divisor"];
/// Fields that mean `true` where they are missing.
const TRUE_BY_DEFAULT: [&str; 2] = ["allowPrivilegeEscalation", "automountServiceAccountToken"];

/// The path of the first built field that differs in the live object, such as `.spec.replicas`.
///
/// Extra fields in the live object are ignored, but extra list items are not.
#[must_use]
pub fn first_difference(live: &Value, built: &Value) -> Option<String> {
    differing_path(live, built, false)
}

fn differing_path(live: &Value, built: &Value, is_quantity: bool) -> Option<String> {
    match (live, built) {
        // A null value places no constraint.
        (_, Value::Null) => None,
        (Value::Object(live), Value::Object(built)) => built.iter().find_map(|(key, built)| {
            let is_quantity = is_quantity || QUANTITIES.contains(&&**key);
            let rest = match live.get(key).filter(|live| !live.is_null()) {
                Some(live) => differing_path(live, built, is_quantity)?,
                None if is_omitted(key, built) => return None,
                None => String::new(),
            };
            Some(format!(".{key}{rest}"))
        }),
        (Value::Array(live), Value::Array(built)) if live.len() == built.len() => {
            live.iter().zip(built).enumerate().find_map(|(at, (live, built))| {
                differing_path(live, built, is_quantity).map(|rest| format!("[{at}]{rest}"))
            })
        }
        (live, built) => (!is_same(live, built, is_quantity)).then(String::new),
    }
}

/// Whether the API server omits a field with this value.
fn is_omitted(key: &str, value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Array(items) => items.is_empty(),
        Value::Object(fields) => fields.iter().all(|(key, value)| is_omitted(key, value)),
        Value::Bool(flag) => !flag && !TRUE_BY_DEFAULT.contains(&key),
        Value::String(text) => text.is_empty(),
        Value::Number(number) => number.as_f64() == Some(0.0),
    }
}

fn is_same(live: &Value, built: &Value, is_quantity: bool) -> bool {
    if live == built {
        return true;
    }
    if is_quantity {
        return quantity(live).is_some_and(|live| quantity(built) == Some(live));
    }
    let whole = |number: &Number| number.is_i64() || number.is_u64();
    match (live, built) {
        (Value::Number(live), Value::Number(built)) => {
            !(whole(live) && whole(built)) && live.as_f64() == built.as_f64()
        }
        _ => false,
    }
}

fn quantity(value: &Value) -> Option<i128> {
    match value {
        Value::String(text) => measure::quantity(text),
        Value::Number(number) => measure::quantity(&number.to_string()),
        _ => None,
    }
}

/// The compared part of a live object. The difference can change only if this does.
#[must_use]
pub fn compared_fields(live: &Value, built: &Value) -> Value {
    match (live, built) {
        (Value::Object(live), Value::Object(built)) => {
            let both = built.iter().filter_map(|(key, built)| Some((key, live.get(key)?, built)));
            both.map(|(key, live, built)| (key.clone(), compared_fields(live, built))).collect()
        }
        (Value::Array(live), Value::Array(built)) if live.len() == built.len() => {
            live.iter().zip(built).map(|(live, built)| compared_fields(live, built)).collect()
        }
        (live, _) => live.clone(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn api_server_defaults_are_not_drift_but_edits_are() {
        let built = json!({"spec": {"ports": [{"port": 1}], "type": "ClusterIP", "a": {}}});
        let live = json!({"spec": {"ports": [{"port": 1, "protocol": "TCP"}], "type": "ClusterIP",
            "clusterIP": "10.0.0.1"}});
        assert_eq!(first_difference(&live, &built), None);
        let edited = json!({"spec": {"ports": [{"port": 2}], "type": "ClusterIP"}});
        assert_eq!(first_difference(&edited, &built).unwrap(), ".spec.ports[0].port");
        let longer = json!({"spec": {"ports": [{"port": 1}, {"port": 2}], "type": "ClusterIP"}});
        assert_eq!(first_difference(&longer, &built).unwrap(), ".spec.ports");
    }

    #[test]
    fn quantities_are_compared_by_value_and_nothing_else_is() {
        let limits = |memory: Value| json!({"spec": {"containers": [{"resources": {"limits": {"memory": memory}}}]}});
        for built in [json!("1.5Gi"), json!("1536Mi"), json!(1_610_612_736), json!("1610612736")] {
            assert_eq!(
                first_difference(&limits(json!("1536Mi")), &limits(built.clone())),
                None,
                "{built}"
            );
        }
        let differs = first_difference(&limits(json!("1536Mi")), &limits(json!("1.5G"))).unwrap();
        assert_eq!(differs, ".spec.containers[0].resources.limits.memory");
        let volume = |size: &str| json!({"emptyDir": {"sizeLimit": size}});
        assert_eq!(first_difference(&volume("512Mi"), &volume("0.5Gi")), None);
        let label = |version: &str| json!({"labels": {"version": version}});
        assert!(first_difference(&label("1.1"), &label("1.10")).is_some());
    }

    #[test]
    fn fields_that_the_api_server_omits_are_not_drift() {
        for built in [
            json!({"a": null, "b": [], "c": {}, "d": "", "e": false, "minReadySeconds": 0}),
            json!({"securityContext": {"capabilities": {"add": []}}}),
        ] {
            assert_eq!(first_difference(&json!({}), &built), None, "{built}");
        }
        assert_eq!(
            first_difference(&json!({"a": 30}), &json!({"a": null})),
            None,
            "a default came in"
        );
        assert_eq!(first_difference(&json!({"a": 30}), &json!({"a": 30.0})), None);
        assert!(first_difference(&json!({"a": 30}), &json!({"a": 31})).is_some());
        assert!(first_difference(&json!({}), &json!({"a": 1})).is_some());
        let safe = json!({"allowPrivilegeEscalation": false});
        assert!(first_difference(&json!({}), &safe).is_some(), "missing, it means true");
    }

    #[test]
    fn only_generated_fields_are_compared() {
        let built = json!({"a": [{"b": 1}], "c": [1], "d": 2});
        let live = json!({"a": [{"b": 3, "x": 0}], "c": [1, 2], "y": 0});
        assert_eq!(compared_fields(&live, &built), json!({"a": [{"b": 3}], "c": [1, 2]}));
    }
}
