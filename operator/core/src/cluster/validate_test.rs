//! Tests of spec validation and defaults.

use operator_api::cluster::Durability;

use super::{ProblemReason, configuration, validate};
use crate::cluster::fixture::{cluster, facts};

#[test]
fn the_minimal_manifest_is_completed_with_defaults() {
    let validated = validate(&cluster("{version: 0.1.0}"), &facts()).unwrap();
    assert_eq!((validated.replicas, validated.voters), (3, 3));
    assert_eq!(validated.image, "ghcr.io/dunlin/mqtt-broker:0.1.0");
    assert_eq!(validated.durability, Durability::Quorum);
    assert!(validated.server_names.contains(&"fleet-tls.iot.svc".to_owned()));
    assert!(validated.server_names.contains(&"*.fleet-brokers.iot.svc".to_owned()));
    assert_eq!(validated.broker_host(2), "fleet-2.fleet-brokers.iot.svc");
}

/// The CRD repeats the defaults in order to display them.
#[test]
fn the_defaults_of_the_resource_are_those_of_the_broker() {
    let validated = validate(&cluster("{version: 0.1.0}"), &facts()).unwrap();
    let config = configuration::effective_config(&validated).unwrap();
    assert_eq!((config.sessions, config.retained), Default::default());
    assert_eq!(config.listeners[0].limits, Default::default());
}

#[test]
fn three_brokers_vote_unless_more_or_fewer_are_asked_for() {
    let read = |spec: &str| {
        let found = validate(&cluster(&format!("{{version: 0.1.0, {spec}}}")), &facts());
        found.map(|valid| (valid.replicas, valid.voters, valid.durability))
    };
    assert_eq!(read("replicas: 1").unwrap(), (1, 1, Durability::Local));
    assert_eq!(read("replicas: 4").unwrap(), (4, 3, Durability::Quorum));
    assert_eq!(read("replicas: 15").unwrap(), (15, 3, Durability::Quorum));
    assert_eq!(read("replicas: 5, voters: 5").unwrap(), (5, 5, Durability::Quorum));
    assert_eq!(read("replicas: 3, voters: 1").unwrap(), (3, 1, Durability::Local));
    for wrong in ["replicas: 2", "replicas: 16", "voters: 2", "replicas: 3, voters: 5"] {
        let problems = read(wrong).unwrap_err();
        assert!(problems[0].message.contains("is invalid: use 1, "), "{wrong}: {problems:?}");
    }
}

#[test]
fn an_image_digest_replaces_the_tag() {
    let digest = format!("sha256:{}", "a".repeat(64));
    let spec = format!("{{version: 0.1.0, image: {{digest: '{digest}'}}}}");
    let validated = validate(&cluster(&spec), &facts()).unwrap();
    assert_eq!(validated.image, format!("ghcr.io/dunlin/mqtt-broker@{digest}"));
}

#[test]
fn brokers_that_query_the_api_server_use_the_authorised_service_account() {
    let read = |discovery: &str| {
        let spec = format!(
            "{{version: 0.1.0, discovery: {discovery}, podTemplate: {{spec: \
                 {{serviceAccountName: mine}}}}}}"
        );
        validate(&cluster(&spec), &facts())
    };
    assert!(read("dns").is_ok());
    let problems = read("kubernetes").unwrap_err();
    assert_eq!(problems[0].reason, ProblemReason::InvalidPodTemplate);
    assert!(problems[0].message.contains("remove it, or use discovery dns"), "{problems:?}");
}

#[test]
fn every_problem_is_named_at_once() {
    let spec = "{version: 0.1.0, tls: {authority: {secretName: root}},
            brokerConfig: {mqtt: {receive_maximum: 0}},
            podTemplate: {spec: {tolerationz: []}}}";
    let problems = validate(&cluster(spec), &facts()).unwrap_err();
    let reasons: Vec<_> = problems.iter().map(|problem| problem.reason).collect();
    assert_eq!(
        reasons,
        [
            ProblemReason::SecretMissing,
            ProblemReason::InvalidPodTemplate,
            ProblemReason::InvalidConfiguration
        ],
        "{problems:?}"
    );
    assert!(problems[1].message.contains("spec.tolerationz"), "{}", problems[1]);
    assert!(problems[2].message.contains("receive_maximum"), "{}", problems[2]);
}

#[test]
fn a_malformed_quantity_names_its_field() {
    let spec =
        "{version: 0.1.0, resources: {limits: {memory: 4GB, cpu: 0.5}, requests: {memory: 1e9}}}";
    let [problem] = &validate(&cluster(spec), &facts()).unwrap_err()[..] else { panic!() };
    assert!(
        problem.message.starts_with("resources.limits.memory \"4GB\" is not a quantity"),
        "{problem}"
    );
}
