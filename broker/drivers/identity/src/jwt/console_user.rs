//! Derives a console user from an ID token. Pure.

use broker_config::JwtSource;
use broker_logins::{ProviderResponse, Refusal};
use broker_remote::failure::{Failure, Result};
use serde_json::Value;

use super::{claims, email};
use crate::user_entry::Entry;

/// A user whom an OpenID Connect provider has authenticated.
#[derive(Debug)]
pub struct ConsoleUser {
    /// The value of `username_claim`.
    pub name: String,
    /// Whether the name or a group was ignored because it is an unverified email address.
    pub has_unverified_email: bool,
    is_name_verified: bool,
    is_name_an_email: bool,
    groups: Vec<String>,
}

impl ConsoleUser {
    pub(super) fn from_claims(config: &JwtSource, claims: &Entry, now: u64) -> Result<Self> {
        let refuse = |why: &str| Err(Failure::User(why.to_owned()));
        let identity = match claims::evaluate(config, claims, now)? {
            ProviderResponse::Accepted(identity) => identity,
            ProviderResponse::Refused(Refusal::TokenExpired) => {
                return refuse("the ID token has expired; check the clocks");
            }
            _ if claims::has_unverified_email(config, claims) => {
                return refuse("your email address is unverified; verify it at the provider");
            }
            _ => return refuse("the ID token has a wrong audience or validity period"),
        };
        let [name_claim, groups_claim] = claims::identity_claims(config);
        let is_name_verified = email::may_grant_role(claims, name_claim, &identity.name);
        let (groups, unverified): (Vec<_>, Vec<_>) = (identity.groups.into_iter())
            .partition(|group| email::may_grant_role(claims, groups_claim, group));
        Ok(Self {
            name: identity.name,
            has_unverified_email: !is_name_verified || !unverified.is_empty(),
            is_name_verified,
            is_name_an_email: email::is_email_claim(name_claim),
            groups,
        })
    }

    /// Whether this is one of `users`, or a member of one of `groups`.
    #[must_use]
    pub fn is_listed_in(&self, users: &[String], groups: &[String]) -> bool {
        let is_name = |user: &String| {
            *user == self.name || self.is_name_an_email && user.eq_ignore_ascii_case(&self.name)
        };
        self.is_name_verified && users.iter().any(is_name)
            || groups.iter().any(|group| self.groups.contains(group))
    }
}

/// Adds the claims of the UserInfo endpoint. Spec: OpenID Connect Core 1.0 section 5.3.2.
pub(super) fn add_user_info(claims: &mut Entry, user_info: Value) -> Result<()> {
    match user_info {
        Value::Object(mut more)
            if more.get("sub").is_some_and(|it| Some(it) == claims.0.get("sub")) =>
        {
            email::drop_unrelated_flags(claims, &mut more);
            for (name, value) in more {
                claims.0.entry(name).or_insert(value);
            }
            Ok(())
        }
        _ => Err(Failure::Source("the response is not JSON or describes another user".to_owned())),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const ADA: &str = "ada@example.com";

    fn entry(claims: Value) -> Entry {
        Entry(serde_json::from_value(claims).unwrap())
    }

    fn user(claims: [&str; 2], mut token: Value, mut user_info: Value) -> Option<ConsoleUser> {
        let [username_claim, groups_claim] = claims.map(|claim| Some(claim.to_owned()));
        let config = JwtSource { username_claim, groups_claim, ..JwtSource::default() };
        (token["sub"], token["exp"], user_info["sub"]) = (json!("1"), json!(9), json!("1"));
        let mut token = entry(token);
        add_user_info(&mut token, user_info).unwrap();
        ConsoleUser::from_claims(&config, &token, 0).ok()
    }

    #[test]
    fn only_a_verified_email_selects_a_role_whether_as_a_name_or_as_a_group() {
        let flagged = |flag: Value| json!({"email": ADA, "email_verified": flag});
        let other = json!({"email": "eve@example.com", "email_verified": true});
        for (claim, token, user_info, is_granted) in [
            ("email", flagged(json!(true)), json!({}), true),
            ("email", flagged(json!("true")), json!({}), true),
            ("email", json!({"email": ADA, "xms_edov": true}), json!({}), true),
            ("email", json!({"email": ADA}), flagged(json!(true)), true),
            ("email", json!({}), flagged(json!(true)), true),
            ("a.email", json!({"a": flagged(json!(true))}), json!({}), true),
            ("upn", json!({"upn": ADA, "email": ADA}), json!({}), true),
            ("email", flagged(json!(false)), json!({}), false),
            ("email", flagged(json!("false")), json!({}), false),
            ("email", flagged(Value::Null), json!({}), false),
            ("email", json!({"email": ADA}), json!({}), false),
            ("email", json!({"email": ADA}), other.clone(), false),
            ("email", json!({"email_verified": true}), flagged(json!(false)), false),
            ("email", json!({"email_verified": true}), json!({"email": ADA}), false),
            ("https://a/email", json!({"https://a/email": ADA}), other, false),
            ("upn", json!({"upn": ADA}), flagged(json!(false)), false),
        ] {
            let listed = [ADA.to_owned()];
            for claims in [[claim, "groups"], ["sub", claim]] {
                let user = user(claims, token.clone(), user_info.clone());
                let granted = user.is_some_and(|user| user.is_listed_in(&listed, &listed));
                assert_eq!(granted, is_granted, "{claims:?} {token} {user_info}");
            }
        }
    }

    #[test]
    fn users_and_groups_are_separate_and_only_an_email_ignores_case() {
        let token = json!({"name": "Ada", "email": "Ada@Example.com", "email_verified": true, "groups": ["sre"]});
        let [by_name, by_email] = ["name", "email"]
            .map(|claim| user([claim, "groups"], token.clone(), json!({})).unwrap());
        assert!(
            by_name.is_listed_in(&["Ada".into()], &[]) && by_email.is_listed_in(&[ADA.into()], &[])
        );
        assert!(!by_name.is_listed_in(&["ada".into(), "sre".into()], &["Ada".into()]));
    }

    #[test]
    fn groups_still_count_if_the_provider_says_nothing_about_the_email() {
        let user = user(["email", "groups"], json!({"email": ADA, "groups": ["sre"]}), json!({}));
        assert!(user.unwrap().is_listed_in(&[], &["sre".into()]));
    }

    #[test]
    fn user_info_must_be_about_the_same_user_and_replaces_no_claim() {
        let mut claims = entry(json!({"sub": "ada", "aud": "c"}));
        assert!(add_user_info(&mut claims, json!({"sub": "bob", "groups": ["sre"]})).is_err());
        add_user_info(&mut claims, json!({"sub": "ada", "aud": "d", "groups": ["staff"]})).unwrap();
        assert!(claims == entry(json!({"sub": "ada", "aud": "c", "groups": ["staff"]})));
    }
}
