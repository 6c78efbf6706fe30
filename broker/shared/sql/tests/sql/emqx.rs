//! Tests of EMQX compatibility in edge cases of statements and functions.

use crate::{message, outcome, table, value};

const PAYLOAD: &[u8] = br#"{"a":[10,20,30],"n":"7","nil":null,"s":[{"k":"x","v":1}]}"#;

#[test]
fn an_index_in_a_name_changes_an_array_or_makes_one_of_one_element() {
    let cases = r#"
        payload.a[2] => {"payload":{"a":[20]}}
        payload.a[-1], payload.s[1].k, payload.s[1].v => {"payload":{"a":[30],"s":[{"k":"x","v":1}]}}
        payload.a[2..3], 'text' => {"payload":{"a":[20,30]},"text":"text"}
        payload.a AS b, 0 AS b[2], 1 AS b[-1], 2 AS b[9], 3 AS b[-9] => {"b":[10,0,1]}
        5 AS b[-0], 6 AS b[-0], 4 AS b[0].v, length(b) AS n => {"b":[{"v":4},5,6],"n":3}
        payload.a[1], payload.a[2] => ! column 22: an index in a column's name creates a one-element array
        payload.s[2].k, payload.s[2].v => ! give each column a name
        1 AS b[qos] => ! must be a number
        payload.a[-0] AS b => ! the index 1
        payload.a[payload.no] AS b => {"b":null}
        payload.no[1..2] AS b => ! a slice needs an array, not a missing value
    "#;
    table(cases, |columns| outcome(&format!("SELECT {columns} FROM 't'"), &message(PAYLOAD)));
}

#[test]
fn a_name_resolves_to_earlier_columns_first_and_then_to_the_shadowed_field() {
    let cases = r#"
        SELECT payload.s[1] AS p, 2 AS p.v, json_encode(p) AS j FROM 't' => {"p":{"k":"x","v":2},"j":"{\"k\":\"x\",\"v\":2}"}
        SELECT flags, 1 AS flags.own, map_size(flags) AS n FROM 't' WHERE flags.own = 1 => {"flags":{"retain":false,"dup":false,"own":1},"n":3}
        SELECT payload.no AS clientid, clientid AS c FROM 't' WHERE is_null(clientid) => {"clientid":null,"c":"pump"}
        SELECT payload.n, is_str(payload) AS whole FROM 't' => {"payload":{"n":"7"},"whole":true}
        FOREACH payload.s AS e DO e.k AS e, e.v AS v FROM 't' => {"e":"x","v":1}
        FOREACH payload.no AS qos, payload.s DO qos FROM 't' => {"qos":null}
        SELECT "clientid", "payload".n AS "a b", "other" AS o FROM 't' WHERE "a b" = 7 => {"clientid":"pump","a b":"7","o":"other"}
    "#;
    table(cases, |sql| outcome(sql, &message(PAYLOAD)));
}

#[test]
fn only_the_comparisons_convert_a_string() {
    let cases = r#"
        [CASE '5' WHEN 5 THEN 1 END, CASE 5.0 WHEN 5 THEN 1 END, CASE 5 WHEN 5 THEN 1 END] => [null,null,1]
        [payload.n IN (7), 7.0 IN (7), payload.n NOT IN (7), payload.n IN ('7')] => [false,false,true,true]
        [['7'] = [7], [7.0] = [7], CASE [7.0] WHEN [7] THEN 1 END] => [false,true,null]
        [eq(payload.n, 7), eq(7.0, 7), eq(null(), payload.no)] => [false,true,true]
        [NOT payload.no, NOT payload.n, NOT false] => [false,false,true]
        [payload.no <= payload.none, payload.no < payload.none, payload.no >= 1] => [true,false,false]
    "#;
    table(cases, |expression| value(expression, PAYLOAD));
}

#[test]
fn fields_and_operators_are_functions_too() {
    let cases = r#"
        [msgid(), qos(), clientid(), username(), peerhost(), clientip()] => [42,1,"pump",null,"192.0.2.1","192.0.2.1"]
        [topic(), topic(3), flag('retain'), flags().dup, payload('n'), payload() = payload] => ["plant/pump/data","data",false,false,"7",true]
        topic(4) => ! too few levels
        [div(-7, 2), mod(-7, 2), 9 mod (4), 9 div div(4, 2)] => [-3,-1,1,4]
        div(1, 0) => ! division by zero
        term_encode(1) => ! use json_encode()
    "#;
    table(cases, |expression| value(expression, PAYLOAD));
}

#[test]
fn decimals_are_rounded_and_aligned_as_erlang_does_it() {
    let cases = r#"
        [float2str(0.125, 2), float2str(2.5, 0), float2str(-1.45, 1), float(9.9996, 3), float2str(0.1, 18)] => ["0.13","3","-1.5",10.0,"0.1"]
        sprintf('~.2f ~.1f ~.1f ~.2e ~.3e ~e', 0.125, -0.15, 9.96, 1.25, 0.09999, 0.0) => "0.13 -0.1 10.0 1.3e+0 1.00e-1 0.00000e+0"
        sprintf('~4.2f|~2b|~5p|~.4s|~5.2s|~3c|~2~', 123.456, 123, 1, 'a', 'abc', 120) => "****|**|1|a   |   ab|xxx|~~"
        [asinh(2), acosh(1.1), atanh(0.3)] => [1.4436354751788103,0.4435682543851154,0.30951960420311175]
    "#;
    table(cases, |expression| value(expression, b""));
}

#[test]
fn dates_are_read_and_written_by_their_fields() {
    let cases = r#"
        date_to_unix_ts('second', '+01:00', '%Y-%m-%d %H%:z', '1970-01-01 05+02:00') => 7200
        date_to_unix_ts('microsecond', '%Y-%m-%d %S.%3N%z', '1970-01-01 01.234567+0000') => 1234000
        date_to_unix_ts('second', '%Y-%m-%d %H:%M:%S.%3N %z', '1970-01-01 24:00:00') => 86400
        date_to_unix_ts('second', '%Y-%m-%d %H:%M', '1970-01-01 10') => ! not a date
        format_date('second', '-01:02:03', '%z %:z %::z', 0) => "-0102 -01:02 -01:02:03"
        format_date('second', payload.no, '%H%z', 0) => "00+0000"
        format_date('second', 'Z', '%F', 0) => ! column 35: a format may use only %Y, %m
    "#;
    table(cases, |expression| value(expression, PAYLOAD));
}

#[test]
fn functions_agree_at_their_edges() {
    let cases = r#"
        [map_keys('{"z":1,"a":2}'), map_values('{"z":1,"a":2}'), map_size([])] => [["a","z"],[2,1],0]
        map_to_entries('{"z":1,"a":2}')[1] => {"key":"a","value":2}
        map_put('k', 1, payload.no) => {"k":1}
        map_to_redis_hset_args('{"a":1,"b":0.12345678,"c":true,"d":null,"e":[],"f":"x"}') => ["a","1","b","0.123457","c","true","f","x"]
        map_to_redis_hset_args(5) => []
        [is_null(coalesce_ne('', '')), coalesce_ne([], 1), is_null(coalesce(payload.no, payload.nil))] => [true,1,false]
        [bool(1.0), bool(0.0), map_to_range(-1, 0, 9), subbits('a', 1, 0, 'integer', 'signed')] => [true,false,-1,0]
        [strlen(trim(unescape(' \xA0 '))), lower('ΟΣ')] => [1,"οσ"]
        [bin2hexstr(hexstr2bin('ABC')), subbits(gzip(''), 73, 8)] => ["0ABC",3]
        hash('crc', 'a') => ! must be 'md5' or
    "#;
    table(cases, |expression| value(expression, PAYLOAD));
}

#[test]
fn each_name_of_a_hash_means_its_algorithm() {
    let cases = "
        md5 => 0cc175b9
        sha => 86f7e437
        sha1 => 86f7e437
        sha224 => abd37534
        sha256 => ca978112
        sha384 => 54a59b9f
        sha512 => 1f40fc92
        sha512_224 => d5cdb9cc
        sha512_256 => 455e5188
        sha3_224 => 9e86ff69
        sha3_256 => 80084bf2
        sha3_384 => 1815f774
        sha3_512 => 697f2d85
        blake2b => 333fcb4e
        blake2s => 4a0d1298
    ";
    table(cases, |name| value(&format!("hash('{name}', 'a')"), b"")[1..9].into());
}

#[test]
fn patterns_are_spelled_as_in_pcre() {
    let cases = r#"
        [regex_extract('a', '(a)(b)?'), regex_extract('b', '(a)?(b)')] => [["a"],["","b"]]
        [regex_match('a-b.c', '^[\w-.]+$'), regex_match('{a}', '^{a}$'), regex_match('aa', '^a{2}$')] => [true,true,true]
        [regex_match('a b', 'a\hb\Z'), regex_match('a.b', '\Qa.b\E'), regex_match('axb', '\Qa.b')] => [true,true,false]
        [regex_match('[', '^[[a]$'), regex_match(']7', '^[][:digit:]]+$'), regex_match('&', '[a&&b]')] => [true,true,true]
        [regex_match(',', '[+--]'), regex_match('.', '[--/]'), regex_match(' ', '(?x) [a ] # or ( $')] => [true,true,true]
        [regex_replace('<a>', '\<|\>', '_'), regex_replace('a¶b', '\v', '_'), regex_match('ä', '^\x{C3}(?#byte)')] => ["_a_","a_b",true]
        regex_replace('ab', '(a)(b)', '\g2\g{1}\g{0}\0\12\&') => "baab0&"
        regex_replace('ab', '(a)', '\gx') => ! write a group in the replacement
    "#;
    table(cases, |expression| value(&expression.replace('¶', "\n"), b""));
}

#[test]
fn the_end_of_a_pattern_may_lie_before_a_final_line_break() {
    let cases = r#"
        [regex_match('7¶', '^\d$'), regex_match('7¶¶', '^\d$'), regex_match('7¶8', '^\d$'), regex_match('7¶', '^\d\z')] => [true,false,false,false]
        [regex_replace('a¶a¶', 'a$', '[&]'), regex_replace('a¶', '$', '-'), regex_replace('a¶', '\s*\Z', '-')] => ["a\n[a]\n","a-\n-","a--"]
        [regex_extract('b¶', '(a$)|(b($))'), regex_replace('a¶a¶', '(?m:a$)|b$', '-')] => [["","b",""],"-\n-\n"]
        regex_match('a', '($|b)\s*') => true
        regex_match('a¶', '($|b)\s*') => ! the pattern continues after `$`
    "#;
    table(cases, |expression| value(&expression.replace('¶', "\n"), b""));
}

#[test]
fn pcre_only_features_are_refused_with_advice() {
    let cases = r"
        a++b => ! column 24: a regular expression can't use possessive quantifiers such as `++`; remove
        a{2}+ => ! possessive
        (?<!a)b => ! look-around; match the surrounding text too
        (a)\g1 => ! backreferences; extract both parts
        (?>a) => ! atomic groups; write `(?:`
        a(?R)? => ! recursion
        (*UTF8)a => ! write `(?u)`
        \p{L} => ! start the pattern with `(?u)`
        (?u)\pL\++ => false
        (a{999}){999} => ! too large; lower its repetition counts
    ";
    table(cases, |pattern| value(&format!("regex_match('', '{pattern}')"), b""));
}

#[test]
fn with_emqx_compatibility_foreach_without_do_selects_all_fields_and_the_item() {
    let query = broker_sql::Query::parse("FOREACH payload.s FROM 't'").unwrap();
    let [own, emqx] = [false, true].map(|emqx_compatibility| {
        let context = broker_sql::Context { emqx_compatibility, ..crate::CONTEXT };
        query.run(&crate::message(br#"{"s": [{"k": 1}, {"k": 2}]}"#), &context).unwrap()[1]
            .to_json()
    });
    assert!(!own.contains("clientid"), "{own}");
    assert!(emqx.contains(r#""clientid":"pump""#) && emqx.contains(r#""item":{"k":2}"#), "{emqx}");
}
