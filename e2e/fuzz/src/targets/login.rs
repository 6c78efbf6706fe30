//! Fuzzes what an identity provider returns for a login: password hashes and ACLs.

use broker_policy::{PasswordHash, login_acl};

use super::Target;

pub(super) const HASH_TARGET: Target = Target {
    name: "password_hash",
    check: check_hash,
    seeds: || {
        let lines = [
            "md5:suffix 7415544fbd28de4c416c900af45462c9",
            "sha:none 16c4ba681e24d5b67b7a05134527cd0995a2b7a1",
            "sha256:2 d0abc28cc97a1eb88e7bd865e61c075c1b7e19fd",
            " {bcrypt}$2b$04$abcdefghijklmnopqrstuuyvPXIbu7xe6/CED2DzX8z6Si09MlzlW",
            " PBKDF2$sha256$1$c2FsdCBvZiBhIHB1bXA=$vZ0aLCevNisvcPdb4z7l+w==",
            " $argon2id$v=19$m=8,t=1,p=1$c2FsdHNhbHQ$vZ0aLCevNisvcPdb4z7l+w",
        ];
        lines.map(|text| text.as_bytes().to_vec()).into()
    },
    words: &[b"$", b":", b"=", b"$emqx$", b"$6$", b"$7$", b"none", b"4294967296", "é".as_bytes()],
    bytes_max: 320,
};

pub(super) const ACL_TARGET: Target = Target {
    name: "login_acl",
    check: check_acl,
    seeds: || {
        let lines = [
            r#"{"pub": ["a/${clientid}"], "sub": ["eq a/+"], "all": ["${username}/b"]}"#,
            r#"[{"permission": "deny", "action": "publish", "topic": "a", "qos": [1], "retain": true}]"#,
            r##"{"sub": ["#"], "pub": null}"##,
            r#"[{"permission": "deny", "action": "subscribe", "topic": "eq a/${clientid}", "qos": 0}]"#,
            r#"[{"permission": "allow", "action": "publish", "topics": ["a", "x-${username}"]}]"#,
            r#"[{"permission": "allow", "action": "all", "topic": "$share/g/a/+"}]"#,
        ];
        lines.map(|text| text.as_bytes().to_vec()).into()
    },
    words: &[b"/", b"+", b"#", b"${", b"}", b"%u", b"eq ", b"null", b"\\u0000", "é".as_bytes()],
    bytes_max: 1_024,
};

/// The input is a scheme, a blank and a hash. Every broker must be able to read a stored hash.
fn check_hash(input: &[u8]) {
    let text = String::from_utf8_lossy(input);
    let (scheme, hash) = text.split_once(' ').unwrap_or_default();
    drop(PasswordHash::parse_external(hash, "salt"));
    let parsed = [PasswordHash::from_emqx(scheme, hash, b"salt"), PasswordHash::parse_any(hash)];
    for hash in parsed.into_iter().flatten() {
        let stored = PasswordHash::parse_any(hash.as_str());
        assert!(stored.is_ok_and(|it| it.cost() == hash.cost()), "{text}");
    }
}

/// The rules are replicated as JSON, which must not change them.
fn check_acl(input: &[u8]) {
    let Ok(acl) = serde_json::from_slice(input) else { return };
    let Ok(rules) = login_acl::parse(&acl) else { return };
    let stored = serde_json::to_value(&rules).and_then(serde_json::from_value);
    assert_eq!(stored.ok(), Some(rules));
}
