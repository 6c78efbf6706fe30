//! Authenticators and authorisers.

use broker_policy::Action::{Publish, Subscribe};
use broker_policy::external_user::ExternalUser;
use operator_migration::Difference::{Different, Translated, Unsupported, Wider};
use serde_json::json;

use crate::users::SHA256;
use crate::*;

#[test]
fn the_stock_acl_file_denies_everything_at_once_but_not_shared_subscriptions() {
    let acl = r##"%% A comment.
        {allow, {username, {re, "^dashboard$"}}, subscribe, ["$SYS/#"]}.
        {allow, {ipaddr, "127.0.0.1"}, all, ["$SYS/#", "#"]}.
        {deny, all, subscribe, ["$SYS/#", {eq, "#"}]}.
        {allow, all}."##;
    let conf = format!("authentication = {BUILT_IN}");
    let users = "user_id,password\npump,pw\ndashboard,pw";
    let there = imported(&[("emqx.conf", &conf), ("acl.conf", acl), ("users.csv", users)]);
    let may = |name, filter| policy(&there).authorizer(Some(name), "c").allows(Subscribe, filter);
    let filters = ["a/#", "$share/g/a/#", "#", "$share/g/#", "$SYS/#"];
    assert_eq!(filters.map(|it| may("pump", it)), [true, true, false, false, false]);
    assert!(may("dashboard", "$SYS/brokers/+/clients/#"));
    assert_says(&there, Unsupported, &["acl.conf:3"]);
    assert_says(&there, Translated, &["acl.conf:2", "acl.conf:4", "acl.conf:5"]);
}

#[test]
fn a_username_pattern_also_covers_external_users() {
    let (conf, acl) =
        (format!("authentication = {BUILT_IN}"), r#"{deny, {user, {re, "^pump-"}}, all, ["a"]}."#);
    let users = "user_id,password\npump-1,pw\nann,pw";
    let there = imported(&[("emqx.conf", &conf), ("acl.conf", acl), ("users.csv", users)]);
    let may = |name| policy(&there).authorizer(Some(name), "c").allows(Publish, "a");
    assert!(may("ann") && !may("pump-1"));
    let web = ExternalUser { source: "web".into(), ..ExternalUser::default() };
    let rules = r#"{allow, {user, {re, "^pump-"}}, all, ["a"]}. {deny, all}."#;
    let there = imported(&[("acl.conf", rules)]);
    let may = |name| policy(&there).authorizer(Some(&web.stored_name(name)), "c");
    assert!(may("pump-2").allows(Publish, "a") && !may("bob").allows(Publish, "a"));
}

#[test]
fn a_username_pattern_allows_no_name_that_emqx_would_not_match_byte_by_byte() {
    let conf = format!("authentication = {BUILT_IN}");
    for (rules, name, is_allowed) in [
        (r#"{allow, {user, {re, "^dev-\\w+$"}}, all, ["a"]}. {deny, all}."#, "dev-1", true),
        (r#"{allow, {user, {re, "^dev-\\w+$"}}, all, ["a"]}. {deny, all}."#, "dev-泵", false),
        (r#"{allow, {user, {re, "^dev-"}}, all, ["a"]}. {deny, all}."#, "dev-泵", true),
        (r#"{allow, {user, {re, "^泵站$"}}, all, ["a"]}. {deny, all}."#, "泵站", true),
        (r#"{allow, {user, {re, "^.{2}$"}}, all, ["a"]}. {deny, all}."#, "泵站", false),
        (r#"{deny, {user, {re, "\\W"}}, all, ["a"]}."#, "泵站", false),
        (r#"{deny, {user, {re, "^[a&&b]$"}}, all, ["a"]}."#, "a", false),
    ] {
        let users = format!("user_id,password\n{name},pw");
        let there = imported(&[("emqx.conf", &conf), ("acl.conf", rules), ("users.csv", &users)]);
        let may = policy(&there).authorizer(Some(name), "c").allows(Publish, "a");
        assert_eq!(may, is_allowed, "{name} with {rules}");
    }
}

#[test]
fn in_version_4_the_user_or_client_named_all_matches_every_client() {
    let name = ExternalUser { source: "web".into(), ..ExternalUser::default() }.stored_name("ann");
    for (rules, is_allowed) in [
        (r##"{deny, {user, all}, pubsub, ["a"]}. {allow, all, pubsub, ["#"]}."##, false),
        (r#"{deny, {client, all}, publish, ["a"]}. {allow, all}."#, false),
        (r#"{allow, {user, all}, pubsub, ["a"]}. {deny, all}."#, true),
        (r#"{allow, {user, "all"}, pubsub, ["a"]}. {deny, all}."#, false),
        // This could also be a file of version 5, where `all` is a name.
        (r#"{allow, {user, all}, publish, ["a"]}. {deny, all}."#, false),
    ] {
        let client = policy(&imported(&[("acl.conf", rules)])).authorizer(Some(&name), "c");
        assert_eq!(client.allows(Publish, "a"), is_allowed, "{rules}");
    }
}

#[test]
fn an_acl_file_of_version_4_has_its_own_placeholders() {
    let there = imported(&[("acl.conf", "{allow, all, pubsub, [\"d/%u/%c\"]}.\n{deny, all}.")]);
    let name = ExternalUser { source: "web".into(), ..ExternalUser::default() }.stored_name("ann");
    let client = policy(&there).authorizer(Some(&name), "c");
    assert!(client.allows(Publish, "d/ann/c") && client.allows(Subscribe, "d/ann/c"));
    assert!(!client.allows(Publish, "d/bob/c") && !client.allows(Publish, "d/%u/%c"));
}

#[test]
fn nothing_is_allowed_that_an_omitted_authoriser_could_deny_unless_the_user_accepts_it() {
    let conf = format!(
        "authentication = {BUILT_IN}\nauthorization.sources = [\n\
         {{type = file, rules = \"{{allow, all, publish, [\\\"early\\\"]}}.\"}}\n{{type = mongodb}}\n\
         {{type = file, rules = \"{{allow, all, publish, [\\\"late\\\"]}}.\"}}]"
    );
    for accepts_wider in [false, true] {
        let files = [("emqx.conf", &*conf), ("users.csv", "user_id,password\npump,pw")];
        let there = try_import(&files, accepts_wider).unwrap();
        let client = policy(&there).authorizer(Some("pump"), "c");
        let allowed = ["early", "late", "other"].map(|topic| client.allows(Publish, topic));
        assert_eq!(allowed, [true, accepts_wider, accepts_wider]);
        assert_says(&there, if accepts_wider { Wider } else { Unsupported }, &["emqx.conf:4"]);
    }
}

#[test]
fn http_services_keep_their_requests_and_their_secrets_go_into_secrets() {
    let conf = r#"
        authentication = [{
          mechanism = password_based, backend = http, method = post
          url = "http://login:8080/auth?key=query-secret"
          headers { Authorization = "Bearer header-secret", "Content-Type" = "application/json" }
          body { clientId = "${clientid}", password = "${password}", token = body-secret }
        }, {mechanism = jwt, secret = jwt-secret, verify_claims {name = "${username}"}}]
        authorization {
          no_match = deny, deny_action = disconnect, cache.ttl = 2m
          sources = [{type = http, method = get, url = "http://login/acl", body {a = "${action}"}}]
        }"#;
    let there = imported(&[("emqx.conf", conf)]);
    let expected = json!({
        "/authentication/0/httpTemplate/url": "http://login:8080/auth",
        "/authentication/0/authorization/request/body": r#"{"a":"${action}"}"#,
        "/authentication/0/authorization/request/method": "Get",
        "/authentication/0/authorization/beforeAcls": true,
        "/authentication/1/authorization/cache": "120s",
        "/authentication/1/jwt/usernameClaim": "name",
        "/brokerConfig/mqtt/on_denial": "disconnect",
        "/policy/defaultAccess/publish": "Deny",
    });
    assert_fields(&spec(&there), &expected);
    let secrets =
        there.manifests.secrets.values().flat_map(|data| data.values().flatten().copied());
    let secrets = String::from_utf8(secrets.collect()).unwrap();
    for secret in ["query-secret", "header-secret", "body-secret", "jwt-secret"] {
        assert!(secrets.contains(secret) && !public_text(&there).contains(secret), "{secret}");
    }
}

#[test]
fn a_cluster_is_open_only_if_the_input_shows_that_emqx_is() {
    for (file, is_open) in [
        (("emqx.conf", "node.name = a"), true),
        (("emqx.conf", "authentication = [{backend = http, enable = false}]"), true),
        (
            ("emqx.conf", "authentication = [{mechanism = password_based, backend = mongodb}]"),
            false,
        ),
        (("emqx.conf", "allow_anonymous = false"), false),
        (("cluster.hocon", "mqtt.max_inflight = 5"), false),
    ] {
        assert_eq!(
            spec(&imported(&[file]))["authentication"][0]["acceptAll"] == true,
            is_open,
            "{file:?}"
        );
    }
}

#[test]
fn no_later_authenticator_gets_a_token_that_emqx_rejects_for_its_issuer() {
    for (claims, providers) in [("{}", 2), ("{iss = me}", 1)] {
        let conf = format!(
            r#"authentication = [
                {{mechanism = jwt, algorithm = hmac-based, secret = "{SHA256}", verify_claims = {claims}}}
                {{backend = http, method = post, url = "http://auth/"}}
            ]"#
        );
        let there = imported(&[("emqx.conf", &conf), ("acl.conf", "{allow, all}.")]);
        assert_eq!(spec(&there)["authentication"].as_array().unwrap().len(), providers);
        assert_says(&there, Different, &["also allows delayed messages"]);
    }
}

#[test]
fn the_import_stops_unless_emqx_applies_the_same_redis_acl_hashes() {
    let file = "{type = file, path = acl.conf}";
    let redis = |server, key| {
        format!(r#"{{type = redis, server = {server}, cmd = "HGETALL mqtt_acl:${{{key}}}"}}"#)
    };
    for (sources, is_same) in [
        (format!("{}, {file}", redis("r", "username")), true),
        (format!("{file}, {}", redis("r", "username")), false),
        (redis("other", "username"), false),
        (redis("r", "clientid"), false),
    ] {
        let conf = format!(
            r#"authentication {{backend = redis, server = r, cmd = "HMGET mqtt_user:${{username}} password"}}
            authorization.sources = [{sources}]"#
        );
        let result = try_import(&[("emqx.conf", &*conf), ("acl.conf", "{deny, all}.")], false);
        let error = result.err().map(|it| it.to_string());
        assert_eq!(
            error.map(|it| it.contains("mqtt_acl:")),
            (!is_same).then_some(true),
            "{sources}"
        );
    }
}

const JWT: &str = "{mechanism = jwt, secret = s}";

fn with_service(authenticator: &str, placeholder: &str) -> String {
    format!(
        "authentication = [{authenticator}]\n\
         authorization.sources = [{{type = http, url = \"http://acl/\", body.a = \"${{{placeholder}}}\"}}]\n"
    )
}

#[test]
fn an_authoriser_is_never_asked_with_attributes_that_only_emqx_would_fill() {
    let http = "{mechanism = password_based, backend = http, url = \"http://login/\"}";
    let init = "mqtt.client_attrs_init = [{expression = username, set_as_attr = tenant}]";
    for (authenticator, more, is_kept) in [(http, "", true), (http, init, false), (JWT, "", false)]
    {
        let conf = with_service(authenticator, "client_attrs.tenant") + more;
        let there = imported(&[("emqx.conf", &conf)]);
        let spec = spec(&there);
        assert_eq!(spec["authentication"][0]["authorization"].is_object(), is_kept, "{conf}");
        assert_eq!(spec["policy"]["defaultAccess"]["publish"] == "Allow", is_kept, "{conf}");
        let warns = there.report.bullets(Different, 99).contains("cannot allow delayed messages");
        assert_eq!(warns, is_kept, "{conf}");
    }
}

#[test]
fn a_restriction_by_username_stops_the_import_unless_tokens_have_that_name() {
    let bound = "{mechanism = jwt, secret = s, verify_claims.name = \"${username}\"}";
    for (authenticator, stops) in [(JWT, true), (bound, false)] {
        let plain = format!("authentication = [{authenticator}]");
        for (conf, acl, restricts) in [
            (&plain, r#"{deny, {user, "viewer"}, publish, ["a"]}."#, true),
            (&plain, r#"{deny, all, publish, ["a/${username}"]}."#, true),
            (&with_service(authenticator, "username"), "", true),
            (&with_service(authenticator, "clientid"), "", false),
            (&plain, r#"{deny, all, publish, ["a"]}. {allow, {user, "a"}, all, ["b"]}."#, false),
        ] {
            let error = try_import(&[("emqx.conf", &**conf), ("acl.conf", acl)], false).err();
            let has_stopped =
                error.map(|it| it.to_string().contains("restrict clients by username"));
            assert_eq!(has_stopped, (stops && restricts).then_some(true), "{conf} {acl}");
        }
    }
}

#[test]
fn the_report_warns_where_a_token_has_less_effect_than_in_emqx() {
    let conf =
        "authentication = [{mechanism = jwt, secret = s, verify_claims.sub = \"${username}\"}]";
    let there = imported(&[("emqx.conf", conf), ("acl.conf", "{deny, all, all, [\"#\"]}.")]);
    assert_says(&there, Different, &["override the acl of a token", "differs from its token's"]);
}

#[test]
fn a_service_that_decides_by_an_optional_certificate_is_omitted_unless_the_user_accepts_it() {
    let conf = r#"authentication = [{mechanism = password_based, backend = http, url = "http://a/", body.cn = "${cert_common_name}"}]"#;
    for listener in
        ["ssl.default.ssl_options.verify = verify_peer", "tcp.default.proxy_protocol = true"]
    {
        let files = [("emqx.conf", format!("{conf}\nlisteners.{listener}"))];
        for accepts_wider in [false, true] {
            let spec = spec(&try_import(&files, accepts_wider).unwrap());
            assert_eq!(spec["authentication"][0].is_object(), accepts_wider, "{listener}");
        }
    }
}

#[test]
fn no_rule_is_imported_whose_condition_would_see_other_values() {
    let conf = |sql: &str| {
        let sql = sql.replace("FROM t", r#"FROM \"t\""#);
        let actions = "[{function = republish, args.topic = u}]";
        format!(
            "authentication = [{JWT}]\nrule_engine.rules.r {{sql = \"{sql}\", actions = {actions}}}"
        )
    };
    let count = |sql| imported(&[("emqx.conf", &conf(sql))]).manifests.integrations.len();
    assert_eq!(count("SELECT username, payload FROM t"), 1);
    assert_eq!(count("SELECT * FROM t WHERE client_attrs.tier = 'paid'"), 0);
    assert_eq!(count("SELECT * FROM t WHERE clientid != 'http_api'"), 0);
    assert_eq!(count("SELECT * FROM t WHERE payload.username = 'a'"), 1);
    for sql in [
        "SELECT * FROM t WHERE username != 'a'",
        "SELECT username AS u, payload FROM t WHERE u != 'a'",
    ] {
        let error = error(&[("emqx.conf", conf(sql))]);
        assert!(error.contains("by username"), "{error}");
    }
}

#[test]
fn a_token_is_verified_with_the_same_keys_or_its_authenticator_is_omitted() {
    let key = rcgen::KeyPair::generate().unwrap().public_key_pem();
    let jwks =
        |url| format!(r#"use_jwks = true, endpoint = "{url}", verify_claims {{iss = i, aud = a}}"#);
    for (settings, field) in [
        (jwks("https://id/keys"), Some("jwksURL")),
        ("algorithm = public-key, public_key = key.pem".to_owned(), Some("jwksSecretRef")),
        (r#"use_jwks = true, endpoint = "https://id/keys""#.to_owned(), Some("jwksURL")),
        (jwks("https://me:pw@id/keys"), None),
        ("secret = s, acl_claim_name = rules".to_owned(), None),
    ] {
        let conf = format!("authentication {{mechanism = jwt, {settings}}}");
        let there = imported(&[("emqx.conf", &conf), ("key.pem", &key), ("acl.conf", "")]);
        let jwt = &spec(&there)["authentication"][0]["jwt"];
        assert!(field.map_or(jwt.is_null(), |it| !jwt[it].is_null()), "{settings}: {jwt}");
    }
}

#[test]
fn a_username_within_a_level_covers_the_imported_users_and_says_so() {
    let conf = format!("authentication = {BUILT_IN}");
    let acl = r#"{allow, all, all, ["dev-${username}"]}. {deny, all}."#;
    let users = "user_id,password\nann,pw";
    let there = imported(&[("emqx.conf", &conf), ("acl.conf", acl), ("users.csv", users)]);
    assert!(policy(&there).authorizer(Some("ann"), "c").allows(Publish, "dev-ann"));
    assert_says(&there, Different, &["Add new users to their MqttAcls"]);
}

#[test]
fn a_deny_rule_covers_a_user_that_is_created_after_the_import() {
    let conf = format!("authentication = {BUILT_IN}");
    let acl = r#"{deny, {user, "viewer"}, publish, ["a"]}."#;
    let users = "user_id,password\nann,pw";
    let mut there = imported(&[("emqx.conf", &conf), ("acl.conf", acl), ("users.csv", users)]);
    let later = imported(&[("emqx.conf", &conf), ("users.csv", "user_id,password\nviewer,pw")]);
    there.manifests.users.extend(later.manifests.users);
    there.manifests.secrets.extend(later.manifests.secrets);
    let viewer = policy(&there).authorizer(Some("viewer"), "c");
    assert_eq!(["a", "b"].map(|topic| viewer.allows(Publish, topic)), [false, true]);
}

#[test]
fn the_report_always_mentions_when_dollar_topics_are_denied() {
    let name = ExternalUser { source: "web".into(), ..ExternalUser::default() }.stored_name("ann");
    for (no_match, denied, is_open) in
        [("allow", "a", true), ("allow", "+/a", false), ("deny", "a", false)]
    {
        let conf = format!("authorization.no_match = {no_match}");
        let acl = format!("{{deny, all, publish, [{denied:?}]}}. {{allow, all}}.");
        let there = imported(&[("emqx.conf", &conf), ("acl.conf", &acl)]);
        let may = policy(&there).authorizer(Some(&name), "c").allows(Publish, "$thing/up");
        let says = there.report.bullets(Different, 9).contains("$thing/up");
        assert_eq!([may, says], [is_open, !is_open], "{conf} {acl}");
    }
}
