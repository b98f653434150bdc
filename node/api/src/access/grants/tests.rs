use super::*;
use proptest::collection::vec;
use proptest::option;
use proptest::prelude::*;

const RULES: usize = 30;

#[test]
fn only_a_rule_that_names_keyspaces_opens_them() {
    let shard = 1_000_001_000;
    let keyspace = |name: &str| Realm::Keyspace(name.into(), Some(1_000_001_000));
    let realms =
        [Realm::Group(1), keyspace("shop"), keyspace("shop.carts"), Realm::Nameless(shard), Realm::Catalog];
    let opened = |groups, name: Option<&str>| {
        let keyspaces = name.map(|name| vec!["z".to_owned(), name.to_owned()]);
        let grant = Grant::new(&Rule { groups, keyspaces, verbs: vec![Verb::Read], ..Rule::default() });
        Vec::from_iter((0..realms.len()).filter(|at| grant.has(Verb::Read, &realms[*at])))
    };
    assert_eq!([opened(None, None), opened(Some(vec![1, shard]), None)], [[0], [0]]);
    assert_eq!(opened(None, Some("shop")), [1]);
    assert_eq!(opened(None, Some("*")), [1, 2, 3]);
    let _planted = Mistake::OldRuleOpensKeyspace.plant();
    assert_ne!(opened(None, None), [0]);
}

fn any_rule() -> impl Strategy<Value = Rule> {
    let prefix = option::weighted(0.9, "ab?(\\.[ab]){0,2}");
    let groups = option::of(vec(1..4_u32, 1..3));
    let keyspaces = option::of(vec("[xy*]", 1..3));
    let verb = (0..21_u32).prop_map(|number| match number {
        0 => Verb::Operate,
        1..=10 => Verb::Read,
        _ => Verb::Write,
    });
    let parts = (prefix, groups, keyspaces, vec(verb, 1..3), any::<bool>());
    parts.prop_map(|(prefix, groups, keyspaces, verbs, audits_each)| {
        let audit = if audits_each { Audit::Each } else { Audit::Summary };
        Rule { prefix, groups, keyspaces, verbs, audit, ..Rule::default() }
    })
}

/// Compares every lookup in a realm with a scan of `plain`, which has the same rules in order.
fn compare(grants: &Grants, plain: &[&Arc<Grant>], realm: &Realm, keys: &[String]) {
    for verb in [Verb::Read, Verb::Write] {
        assert_eq!(
            grants.has(verb, realm),
            plain.iter().any(|grant| grant.has(verb, realm)),
            "{verb:?} in {realm}"
        );
        for key in keys {
            let scanned =
                plain.iter().copied().find(|grant| grant.covers(key.as_bytes()) && grant.has(verb, realm));
            let found = grants.find(verb, realm, key.as_bytes());
            assert_eq!(found.map(Arc::as_ptr), scanned.map(Arc::as_ptr), "{verb:?} {key:?} in {realm}");
        }
    }
    for key in keys {
        let scanned = plain.iter().any(|grant| grant.is_touched(realm, key.as_bytes()));
        assert_eq!(grants.is_touched(realm, key.as_bytes()), scanned, "{key:?} in {realm}");
    }
    let writing = plain.iter().filter(|grant| grant.has(Verb::Write, realm));
    let mut prefixes: Vec<&[u8]> = writing.map(|grant| &grant.prefix[..]).collect();
    prefixes.sort_unstable();
    prefixes.dedup();
    let is_limited = prefixes.iter().all(|prefix| !prefix.is_empty());
    assert_eq!(grants.writable_prefixes(realm), is_limited.then(|| prefixes.join(&b' ')), "{realm}");
}

proptest! {
    #[test]
    fn lookups_agree_with_a_scan_of_all_rules(
        rules in vec(any_rule(), RULES),
        sets in vec(vec(0..RULES, 0..20), 0..4),
        keys in vec("ab?(\\.[ab]){0,3}|[ab.]{0,5}", 10),
    ) {
        let all: Vec<Arc<Grant>> = rules.iter().map(|rule| Arc::new(Grant::new(rule))).collect();
        let parts: Vec<Grants> =
            sets.iter().map(|set| Grants::new(set.iter().map(|at| all[*at].clone()).collect())).collect();
        let grants = Grants::union(&parts);
        let mut seen = HashSet::new();
        let mut plain: Vec<&Arc<Grant>> =
            sets.iter().flatten().filter(|at| seen.insert(**at)).map(|at| &all[*at]).collect();
        plain.sort_by_key(|grant| !grant.audits_each);

        let listed: Vec<*const Grant> = grants.all().map(Arc::as_ptr).collect();
        let expected: Vec<*const Grant> = plain.iter().copied().map(Arc::as_ptr).collect();
        prop_assert_eq!(listed, expected);
        prop_assert_eq!(grants.is_empty(), plain.is_empty());
        prop_assert_eq!(grants.may_operate(), plain.iter().any(|grant| grant.verbs[Verb::Operate as usize]));
        prop_assert_eq!(grants.has_keyspaces(), plain.iter().any(|grant| grant.keyspaces.is_some()));
        let keyspaces = ["x", "z"].map(|name| Realm::Keyspace(name.into(), None));
        let others = [Realm::Group(1), Realm::Group(4), Realm::Nameless(1), Realm::Catalog];
        for realm in keyspaces.iter().chain(&others) {
            compare(&grants, &plain, realm, &keys);
        }
    }
}

#[test]
fn a_lookup_costs_the_same_with_a_hundred_times_the_rules() {
    let grant = |keyspace: String, prefix: String| {
        let (keyspaces, prefix) = (Some(vec![keyspace]), Some(prefix));
        Arc::new(Grant::new(&Rule { keyspaces, prefix, verbs: vec![Verb::Write], ..Rule::default() }))
    };
    let cost = |count: u32| {
        let by_prefix = (0..count).rev().map(|number| grant("shop".to_owned(), format!("p{number}")));
        let by_keyspace = (0..count).rev().map(|number| grant(format!("k{number}"), "p0".to_owned()));
        let grants = Grants::new(by_prefix.chain(by_keyspace).collect());
        let [shop, last, other] = ["shop", "k0", "other"].map(|name| Realm::Keyspace(name.into(), None));
        work::of(|| {
            for realm in [&shop, &last] {
                assert!(grants.find(Verb::Write, realm, b"p0.key").is_some() && grants.has_any_in(realm));
                assert!(grants.find(Verb::Write, realm, b"q").is_none() && !grants.is_touched(realm, b"q"));
            }
            assert!(!grants.has_any_in(&other));
            assert_eq!(grants.writable_prefixes(&last), Some(b"p0".to_vec()));
        })
    };
    assert_eq!(cost(2_000), cost(20));
}
