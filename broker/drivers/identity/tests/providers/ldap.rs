//! LDAP tests against OpenLDAP, including Active Directory attributes.

use broker_config::{GroupNames, LdapFlavor, LdapSource, RawProvider, TlsMode};
use broker_identity::Driver;
use test_servers::Slapd;

use crate::support::*;

const ADA: &str = "uid=ada,ou=people,dc=example,dc=org";
const PUMPS: &str = "cn=pumps,ou=groups,dc=example,dc=org";

/// Ada is in `pumps`, which is in `all, (x)*`.
fn directory() -> Option<Slapd> {
    let slapd = Slapd::start()?;
    let users = Slapd::user("ada", "pw") + &Slapd::user("b(*){dn}", "pw");
    slapd
        .modify(&(users + &Slapd::group("pumps", &[ADA]) + &Slapd::group(r"all\, (x)*", &[PUMPS])));
    Some(slapd)
}

fn with(slapd: &Slapd, change: impl FnOnce(&mut LdapSource)) -> Driver {
    let mut config = slapd.source();
    change(&mut config);
    driver!(ldap, config)
}

fn edit(slapd: &Slapd, dn: &str, how: &str, attribute: &str, value: &str) {
    slapd.modify(&format!(
        "dn: {dn}\nchangetype: modify\n{how}: {attribute}\n{attribute}: {value}\n"
    ));
}

#[tokio::test]
async fn a_bind_verifies_the_password_and_the_username_is_escaped() {
    let Some(mut slapd) = directory() else { return };
    let driver = with(&slapd, |_| ());
    for password in ["other", "", "pw\0", &"x".repeat(65_535)] {
        assert_eq!(login(&driver, "ada", password).await, "WrongPassword");
    }
    for user in ["*", "ad*", "ada)(uid=*", "ad\\61", " ", "\0", &"*".repeat(65_535)] {
        expect(&driver, user, "NotMine").await;
    }
    expect(&driver, "b(*){dn}", "b(*){dn} []").await;
    slapd.server.restart();
    expect(&driver, " ADA", "ada [pumps]").await;
    assert_eq!(identity(&driver, "ada", None).await.groups, ["pumps"]);
    edit(&slapd, ADA, "add", "pwdAccountLockedTime", "000001010000Z");
    expect(&driver, "ada", "Disabled").await;
}

#[tokio::test]
async fn starttls_is_the_default_and_a_wrong_setting_is_named() {
    let Some(slapd) = directory() else { return };
    let url = format!("ldap://{}", slapd.server.address());
    for (tls, expected) in [
        (slapd.server.tls(), "ada [pumps]"),
        (mode(TlsMode::Disable), "ada [pumps]"),
        (mode(TlsMode::VerifyFull), "Unavailable…certificate"),
    ] {
        expect(&with(&slapd, |c| (c.url, c.tls) = (url.clone(), tls)), "ada", expected).await;
    }
    for (driver, expected) in [
        (with(&slapd, |c| (c.bind_dn, c.bind_password) = (None, None)), "ada [pumps]"),
        (with(&slapd, |c| c.bind_password = Some("x".into())), "Unavailable…bind_password"),
        (with(&slapd, |c| c.bind_password = Some("".into())), "Unavailable…bind_password"),
        (with(&slapd, |c| c.base_dn = "dc=other".into()), "Unavailable…dc=other"),
        (with(&slapd, |c| c.username_attribute = Some("mail".into())), "Unusable…no mail"),
        (
            with(&slapd, |c| c.user_filter = Some("(|(cn={username})(sn=*))".into())),
            "Unusable…several",
        ),
    ] {
        expect(&driver, "ada", expected).await;
    }
    let ldap = Some(LdapSource { user_filter: Some("(uid={username}".into()), ..slapd.source() });
    let source =
        RawProvider { name: "a".into(), ldap, ..RawProvider::default() }.try_into().unwrap();
    assert!(Driver::new(&source).unwrap_err().advice.contains("user_filter"));
}

#[tokio::test]
async fn groups_are_found_in_a_subtree_by_a_filter_and_through_a_cycle() {
    let Some(slapd) = directory() else { return };
    edit(&slapd, PUMPS, "add", "member", r"cn=all\, (x)*,ou=groups,dc=example,dc=org");
    for (driver, groups) in [
        (with(&slapd, |c| c.nested_groups = Some(true)), "all, (x)*|pumps"),
        (with(&slapd, |c| c.group_filter = Some("(member={dn})".into())), "pumps"),
        (with(&slapd, |c| c.group_names = GroupNames::Dn), PUMPS),
        (with(&slapd, |c| c.group_base_dn = Some("OU=Groups, DC=example, DC=org".into())), "pumps"),
        (with(&slapd, |c| c.group_base_dn = Some(c.base_dn.clone())), ""),
    ] {
        expect(&driver, "ada", &format!("ada [{groups}]")).await;
    }
}

#[tokio::test]
async fn the_attributes_of_go_auth_give_permissions() {
    let Some(slapd) = directory() else { return };
    edit(&slapd, PUMPS, "add", "description", "a/#");
    edit(&slapd, PUMPS, "add", "ou", "5");
    let driver = with(&slapd, |c| {
        c.group_filter = Some("(member={dn})".into());
        c.superuser_filter = Some("(&(uid={username})(sn=b*))".into());
        c.acl_topic_attribute = Some("description".into());
        c.acl_access_attribute = Some("ou".into());
        c.group_names = GroupNames::None;
    });
    let ada = identity(&driver, "ada", None).await;
    assert_eq!(grants(&ada), ["a/# PublishClientReceive", "a/# SubscribePattern"]);
    assert!(!ada.is_superuser && ada.groups.is_empty());
    assert!(identity(&driver, "b(*){dn}", None).await.is_superuser);
}

#[tokio::test]
async fn active_directory_has_three_spellings_of_a_name_and_its_own_flags() {
    let Some(slapd) = directory() else { return };
    let dn = r"cn=Doe\, Jo,ou=people,dc=example,dc=org";
    slapd.modify(&format!(
        "dn: {dn}\nobjectClass: user\nsAMAccountName: jdoe\nuserPrincipalName: jo@example.org\n\
         userPassword: pw\nuserAccountControl: 512\naccountExpires: 9223372036854775807\n\n\
         dn: ou=zones,ou=people,dc=example,dc=org\nobjectClass: referral\n\
         objectClass: extensibleObject\nref: ldap://{}/dc=zones\n",
        slapd.server.address()
    ));
    edit(&slapd, PUMPS, "add", "member", dn);
    let driver =
        with(&slapd, |c| (c.flavor, c.domain) = (LdapFlavor::ActiveDirectory, Some("CORP".into())));
    for user in ["JDoe", "jo@example.org", r"corp\jdoe"] {
        expect(&driver, user, "jdoe [all, (x)*|pumps]").await;
    }
    expect(&driver, r"other\jdoe", "NotMine").await;
    assert_eq!(identity(&driver, "jdoe", None).await.expires_at, None);
    edit(&slapd, dn, "replace", "accountExpires", "156444736000000000");
    assert_eq!(identity(&driver, "jdoe", None).await.expires_at, Some(4_000_000_000));
    assert_eq!(login_at(&driver, "jdoe", "pw", 4_000_000_000).await, "Disabled");
    edit(&slapd, dn, "replace", "userAccountControl", "514");
    expect(&driver, "jdoe", "Disabled").await;
}

#[tokio::test]
async fn equal_names_in_two_domains_of_a_forest_are_different_users() {
    let Some(slapd) = directory() else { return };
    let user = |name: &str, place: &str, domain: &str| {
        format!(
            "dn: cn={name},{place},dc=example,dc=org\nobjectClass: user\nsAMAccountName: {name}\n\
             userPrincipalName: {name}@{domain}\nuserPassword: pw\n\n"
        )
    };
    let domain = "dn: dc=emea,dc=example,dc=org\nobjectClass: organization\nobjectClass: dcObject\no: emea\n\n";
    let users =
        [("ann", "ou=people", "corp"), ("ann", "dc=emea", "emea"), ("bob", "dc=emea", "emea")];
    let users = users.map(|(name, place, domain)| user(name, place, domain)).concat();
    slapd.modify(&format!("{domain}{users}"));
    for (base, attribute, login, name) in [
        ("dc=example,dc=org", None, "ann@corp", "ann []"),
        ("dc=example,dc=org", None, "ann@emea", "ann@emea []"),
        // The name is qualified even if no other user shares it.
        ("dc=example,dc=org", None, "bob", "bob@emea []"),
        ("DC=Emea,dc=example,dc=org", None, "ann", "ann []"),
        ("dc=example,dc=org", Some("sAMAccountName"), "bob", "bob []"),
        ("dc=example,dc=org", Some("sAMAccountName"), "ann@emea", "Unusable…another domain"),
    ] {
        let driver = with(&slapd, |c| {
            (c.flavor, c.base_dn) = (LdapFlavor::ActiveDirectory, base.into());
            c.username_attribute = attribute.map(str::to_owned);
        });
        expect(&driver, login, name).await;
    }
}
