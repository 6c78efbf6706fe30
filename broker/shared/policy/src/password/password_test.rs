use super::*;

/// Made by `mosquitto_passwd` 2.0.
const PBKDF2_2_0: &str = "$7$101$rbPy3H9M8keMFqtT$3Mtp8MrhOqRqrRaLZFyDYRFjYLyx6JGgJD9nGXxtL43t0LpGn2FPxIq6E004kaJxBVhnpUaevzmATaTThO/Yfw==";
/// Of the form that Mosquitto 2.1 makes; computed with Python's `hashlib`.
const PBKDF2_2_1: &str = "$7$1000$AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8gISIjJCUmJygpKissLS4vMDEyMzQ1Njc4OTo7PD0+Pw==$53KiEygVzVVEVUVTe4h79yMtYp0OxxoKFip82vf7OCrEbcm4/E88oGkCyN0NhQ7fLOSBIpiITuELG/0ldDPFMQ==";
/// Made by `mosquitto_passwd -H sha512` 2.0.
const SHA512: &str = "$6$YgzbhQ8hLi4zrRlQ$RPoCSTD/fk+jIpmH3eJ99sBYxJGmDIyIbLYZEj3JYYqYtcX6pyhfJldeCb1AO/V8+2nc/pUrG5pfjOgS9tTy6A==";
/// From the reference implementation's tests: password `password`, salt `somesalt`.
const ARGON2ID: &str =
    "$argon2id$v=19$m=256,t=2,p=1$c29tZXNhbHQ$nf65EOgLrQMR/uIPnA4rEsF5h7TKyQwu9U1bMCHGi/4";

#[test]
fn hashes_from_other_implementations_verify() {
    for (text, password) in [
        (PBKDF2_2_0, "correct horse"),
        (PBKDF2_2_1, "correct horse"),
        (SHA512, "correct horse"),
        (ARGON2ID, "password"),
    ] {
        let hash = PasswordHash::parse(text).unwrap();
        assert!(hash.verify(password.as_bytes()), "{text}");
        assert!(!hash.verify(b"Correct horse"), "{text}");
        assert!(!hash.verify(b""), "{text}");
    }
}

#[test]
fn a_hash_made_here_is_the_one_mosquitto_makes() {
    let salt: Vec<u8> = (0..64).collect();
    let hash = PasswordHash::pbkdf2_sha512(b"correct horse", &salt, MOSQUITTO_ITERATIONS).unwrap();
    assert_eq!(hash.as_str(), PBKDF2_2_1);
}

#[test]
fn made_hashes_verify_and_are_read_again() {
    let cost = Argon2Cost { memory_kib: 64, passes: 1, lanes: 2 };
    for hash in [
        PasswordHash::pbkdf2_sha512(b"p", b"sixteen byte sal", GENERATED_ITERATIONS).unwrap(),
        PasswordHash::argon2id(b"p", b"sixteen byte sal", cost).unwrap(),
    ] {
        let again = PasswordHash::parse(hash.as_str()).unwrap();
        assert!(again.verify(b"p") && !again.verify(b"q"));
    }
}

#[test]
fn cheap_hashes_are_verified_inline_and_expensive_ones_on_a_pool() {
    let salt = b"sixteen byte sal";
    let generated = PasswordHash::pbkdf2_sha512(b"p", salt, GENERATED_ITERATIONS).unwrap();
    assert_eq!(generated.cost(), VerificationCost::Inline);
    assert_eq!(PasswordHash::parse(SHA512).unwrap().cost(), VerificationCost::Inline);
    for text in [PBKDF2_2_0, PBKDF2_2_1, ARGON2ID] {
        assert_eq!(PasswordHash::parse(text).unwrap().cost(), VerificationCost::Pool);
    }
}

#[test]
fn malformed_and_costly_hashes_are_refused() {
    use PasswordError::*;
    let long = format!("$6${}$", "A".repeat(HASH_TEXT_BYTES_MAX));
    for (text, expected) in [
        ("", UnknownForm),
        ("secret", UnknownForm),
        ("$5$a$b", UnknownForm),
        ("$7$101$AAAA", Malformed { part: "number of parts" }),
        ("$7$0$AAAA$AAAA", Malformed { part: "iterations" }),
        ("$7$-1$AAAA$AAAA", Malformed { part: "iterations" }),
        ("$7$2000000$AAAA$AAAA", TooCostly { part: "iterations", max: ITERATIONS_MAX }),
        ("$7$1$AAAA$AAAA", SaltLength { bytes: 3 }),
        ("$7$1$AAAAAAAAAAAAAAAA$AAAA", Malformed { part: "hash" }),
        ("$6$AAAA$!", Malformed { part: "hash" }),
        ("$6$AAAA", Malformed { part: "number of parts" }),
        ("$argon2id$v=16$m=256,t=2,p=1$a$b", Malformed { part: "version or number of parts" }),
        (&ARGON2ID.replace("m=256", "m=999999"), TooCostly { part: "memory (m)", max: 262_144 }),
        (&ARGON2ID.replace("t=2", "t=0"), Malformed { part: "parameters" }),
        (&long, Malformed { part: "length" }),
    ] {
        assert_eq!(PasswordHash::parse(text), Err(expected), "{text}");
    }
    assert_eq!(PasswordHash::pbkdf2_sha512(b"p", b"short", 1), Err(SaltLength { bytes: 5 }));
}

#[test]
fn a_hash_is_not_shown() {
    assert_eq!(format!("{:?}", PasswordHash::parse(SHA512).unwrap()), "PasswordHash(redacted)");
}

/// Hashes of `password`, computed with libxcrypt, Python's `hashlib` and libargon2.
const FOREIGN: [&str; 12] = [
    "$2b$04$abcdefghijklmnopqrstuughE8Ev8uGFaUgY2cNEySvxngrb/Jzdm",
    "$6$rounds=1000$salt./salt$DEW0bTlrl9aXmtel2LjJ5XPGAhwv2jFspZLK9dHAj7Be7XxaERg/9FSlAwQTVxm.osaK75WEsNHwTTfbBwV1t0",
    "$6$saltsalt$qFmFH.bQmmtXzyBY0s9v7Oicd2z4XSIecDzlB5KiA2/jctKu9YterLp8wwnSq.qc.eoxqOmSuNp2xS0ktL3nh/",
    "$2y$04$abcdefghijklmnopqrstuughE8Ev8uGFaUgY2cNEySvxngrb/Jzdm",
    "PBKDF2$sha256$10$++++c2FsdHktc2FsdA==$g7eXs5SdgeMgO/mVccs77K6DqMkxEnE1wN8wcLSSe1llDPhiMw1RZkk7sdogmx5zBdRRamfK/8KuL1lzT2TfHA==",
    "PBKDF2$sha512$10$++++c2FsdHktc2FsdA==$r4W8dJ+3avNxSMXCE0kF1NADulIuBaNM",
    "pbkdf2_sha256$10$seasalt$5rmNRFiRuUP33Ej2pkHvsHJP9Yky6yHqLYGPG7nFNEE=",
    "$pbkdf2-sha512$10$....c2FsdHktc2FsdA$r4W8dJ.3avNxSMXCE0kF1NADulIuBaNMiv0Lms9MTwZa8DhZF9KwW6cq23KzY0IX/YBZtFbTQUz0IZXLY025oA",
    "$pbkdf2-sha256$i=10,l=32$++++c2FsdHktc2FsdA$g7eXs5SdgeMgO/mVccs77K6DqMkxEnE1wN8wcLSSe1k",
    "$argon2i$v=19$m=64,t=1,p=2$++++c2FsdHktc2FsdA$vDc3gaEQVc2GH6RkHeBSZRZ9OH663QoIqpq4frdx9P8",
    "$argon2d$v=19$m=64,t=1,p=2$++++c2FsdHktc2FsdA$hfnai6MyO42ijQF8iEPigrdTi28UAPRCrbp1AZWUehI",
    "argon2$argon2id$v=19$m=64,t=1,p=2$++++c2FsdHktc2FsdA$mPE54kPHDpQLTSQ9rQBe9va+3Qgd+hE7kmkwXUnvXSQ",
];

#[test]
fn foreign_hashes_verify_on_the_pool_and_only_where_enabled() {
    for text in FOREIGN {
        let hash = PasswordHash::parse_any(text).unwrap();
        assert!(hash.verify(b"password") && !hash.verify(b"Password"), "{text}");
        assert!(!hash.verify(&[b'p'; 65_535]), "{text}");
        assert_eq!(hash.cost(), VerificationCost::Pool);
        assert!(PasswordHash::parse(text).is_err(), "{text}");
        assert_eq!(serde_json::from_value::<PasswordHash>(text.into()).unwrap(), hash);
    }
}

#[test]
fn a_salt_of_go_auth_may_be_text() {
    let text = "PBKDF2$sha256$10$saltsalt$do35F3u/FLwJBGylvud/KiXIHSVQVRDS4Ty083zAxlE=";
    assert!(PasswordHash::parse_any_with_text_salt(text).unwrap().verify(b"password"));
    assert!(!PasswordHash::parse_any(text).unwrap().verify(b"password"));
}

#[test]
fn plain_malformed_and_costly_hashes_of_other_systems_are_refused() {
    use PasswordError::*;
    for (text, expected) in [
        ("password", UnknownForeignForm),
        ("PBKDF2$sha256$1$AAAA$", Malformed { part: "hash" }),
        ("pbkdf2_md5$1$a$AAAA", Malformed { part: "digest (sha256 or sha512)" }),
        ("$2b$04$é", Malformed { part: "salt or hash" }),
        (&FOREIGN[0].replace("$04$", "$31$"), TooCostly { part: "cost", max: 15 }),
        (&FOREIGN[1].replace("=1000", "=9999999"), TooCostly { part: "rounds", max: 1_000_000 }),
        (
            &FOREIGN[4].replace("$10$", "$3000000$"),
            TooCostly { part: "iterations", max: 2_000_000 },
        ),
    ] {
        assert_eq!(PasswordHash::parse_any(text), Err(expected), "{text}");
    }
}

/// Python's `hashlib` and `crypt` made these hashes of `pw`.
#[test]
fn the_hashes_of_spring_django_and_emqx_verify_but_enter_no_record() {
    let salt_first = "9AE8C4FAA875C864D1B5AA1200E3A0567293C5B79E8CAD9B7502F346B8B23B17";
    for (text, salt) in [
        ("{bcrypt}$2a$04$abcdefghijklmnopqrstuuyvPXIbu7xe6/CED2DzX8z6Si09MlzlW", ""),
        ("bcrypt$$2a$04$abcdefghijklmnopqrstuuyvPXIbu7xe6/CED2DzX8z6Si09MlzlW", "unused"),
        ("bcrypt_sha256$$2b$04$abcdefghijklmnopqrstuuzHTbv0lrj5s03Em7gz6JYOm8SuPUrp.", ""),
        (salt_first, "s$1"),
        ("1ac8abc0e034c5035e23a47e38a1b876a9d261a35a36da79f49c3e1f59b595c5", "s"),
    ] {
        let hash = PasswordHash::parse_external(text, salt).unwrap();
        assert!(hash.verify(b"pw") && !hash.verify(b"pW"), "{text}");
        assert!(PasswordHash::parse_any(text).is_err(), "{text}");
    }
    assert!(PasswordHash::parse_external(salt_first, "").is_err());
    assert!(PasswordHash::parse_external("{noop}pw", "").is_err());
}

/// Computed with OpenSSL from the password `correct horse` and the salt `4f1c`.
const EMQX: &[(&str, &str)] = &[
    ("md5:suffix", "a2470aaf0faca8e0976e0cbe462462fd"),
    ("sha:prefix", "5b567131a4a11a6b38d72ed10628d8985440ed6f"),
    ("sha256:prefix", "a521b0c8f91af0c7621d364c8eb1b9409cde2cdef5585939bcd48e34a09bc89d"),
    ("sha256:suffix", "9099888a422407a6fdab9d1164620f0e4f5fcec52512c2b7d506d5e347221331"),
    ("sha256:none", "4104d36f8da2c254349f85836793ebe029e0c957063a34c91c2e9203187b5631"),
    (
        "sha512:suffix",
        "302f7369b156f10199ef0c497d532d8bc8daa0f5426340220283e648d3b039a9f5fff3284ebf89f25265ea8e8233e5a9b1c27d8a50b9a07780da6213d8761c93",
    ),
    ("md5:3", "b68d6355b4ab9742a985f68bf9b49712"),
    ("ripemd160:3", "693c639f8e7df49d07ac06a33a097a9d0df2a1de"),
    ("sha:3", "f58e30907ece89fe63ce9dec605bc8af6c8689a00de5a06fc6dc1c98c28dc236"),
    ("sha224:3", "6cca094cbe5684b65b685479db8de3989ecd618191aa2462ab86d8bc"),
    ("sha256:3", "535768806e20286edf17f3f0932c9ae6f143181d"),
    ("sha384:3", "05c717c05fe57ac3f96b5dd621c7daf6"),
    ("sha512:3", "aaae0322e887725406968c9c5322cdbc0022bed3eda0cffd"),
    ("md4:3", "3f72b1af3b8c0a63e75b524920876939"),
];

#[test]
fn each_emqx_scheme_verifies_in_either_case_and_after_being_stored() {
    for (scheme, hex) in EMQX {
        for hex in [hex.to_lowercase(), hex.to_uppercase()] {
            let hash = PasswordHash::from_emqx(scheme, &hex, b"4f1c").unwrap();
            let hash = PasswordHash::parse_any(hash.as_str()).unwrap();
            assert!(hash.verify(b"correct horse"), "{scheme}");
            assert!(!hash.verify(b"Correct horse") && !hash.verify(b""), "{scheme}");
        }
    }
}

#[test]
fn an_emqx_hash_that_is_cut_short_or_too_costly_is_refused() {
    let hex = "ab".repeat(32);
    for (scheme, hex) in [
        ("sha256:prefix", &hex[2..]),
        ("sha256:prefix", ""),
        ("sha256:4096", &hex[..14]),
        ("sha256:0", &hex),
        ("sha256:4000000000", &hex),
        ("sha256:middle", &hex),
        ("crc32:prefix", &hex),
    ] {
        assert!(PasswordHash::from_emqx(scheme, hex, b"s").is_err(), "{scheme} {hex}");
    }
}
