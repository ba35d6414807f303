//! Who may read, by settings and claims.

use serde_json::json;

use super::*;

const READING: TokenUse = TokenUse::Bearer(Verb::Read);

fn sign_on() -> Config {
    Config {
        jwt_issuer: "https://login.example/".into(),
        oidc_issuer: "https://login.example".into(),
        oidc_client_id: "vivace".into(),
        oidc_allow: vec!["groups=sre".into(), "sub=robot".into()],
        ..Config::default()
    }
}

fn verbs(config: &Config, claims: &Value, token_use: TokenUse) -> Result<Vec<Verb>, Reason> {
    let policy = Policy::new(config, false).unwrap();
    let permissions =
        policy.permissions(claims.as_object().unwrap(), token_use).map_err(|refusal| refusal.reason)?;
    Ok(permissions.verbs.iter().copied().collect())
}

/// The verbs of a member of the allowed group, which must be the same on the page and in the API.
fn verbs_of_member(config: &Config, mut claims: Value) -> Result<Vec<Verb>, Reason> {
    claims["groups"] = json!(["sre"]);
    let on_page = verbs(config, &claims, TokenUse::SignOn);
    assert_eq!(verbs(config, &claims, READING), on_page, "{claims}");
    on_page
}

fn granting(verb: Verb, mut claims: Value) -> Value {
    claims["verbs"] = verb.name().into();
    claims["tenants"] = ALL.into();
    claims
}

#[test]
fn an_allow_rule_is_enough_to_read_while_no_claim_is_named() {
    assert_eq!(verbs_of_member(&sign_on(), json!({})), Ok(vec![Verb::Read]));
    assert_eq!(verbs_of_member(&sign_on(), json!({"verbs": "write"})), Ok(vec![Verb::Write]));
    assert_eq!(verbs_of_member(&sign_on(), json!({"verbs": []})), Ok(vec![]));
    assert_eq!(verbs_of_member(&sign_on(), json!({"tenants": []})), Err(Reason::NoTenant));
}

#[test]
fn a_person_who_has_lost_their_last_role_cannot_read() {
    let config = Config { jwt_verbs_claim: "clients.traces.example.roles".into(), ..sign_on() };
    let reader = json!({"clients": {"traces.example": {"roles": ["read", "other"]}}});
    assert_eq!(verbs_of_member(&config, reader), Ok(vec![Verb::Read]));

    for claims in [json!({}), json!({"clients": {"traces.example": {}}}), json!({"verbs": "read"})] {
        assert_eq!(verbs_of_member(&config, claims), Ok(vec![]));
    }
}

#[test]
fn a_claim_with_which_a_person_has_read_is_required_without_being_named() {
    let optional = Config { oidc_claims_optional: true, ..sign_on() };

    for (config, mut earlier, may_read) in [
        (sign_on(), json!({}), true),
        (sign_on(), json!({"verbs": ["read"]}), false),
        (sign_on(), json!({"verbs": "admin"}), false),
        (sign_on(), json!({"tenants": ["single-tenant"]}), false),
        (sign_on(), json!({"verbs": "to be", "tenants": ["of-another-application"]}), true),
        (sign_on(), granting(Verb::Read, json!({"sub": "grafana", "client_id": "grafana"})), true),
        (sign_on(), granting(Verb::Read, json!({"azp": "wiki"})), true),
        (optional, json!({"verbs": ["read"]}), true),
    ] {
        let policy = Policy::new(&config, false).unwrap();
        earlier["groups"] = json!(["sre"]);
        policy.permissions(earlier.as_object().unwrap(), READING).unwrap();

        for token_use in [TokenUse::SignOn, READING] {
            let permissions = policy.permissions(json!({"groups": ["sre"]}).as_object().unwrap(), token_use);
            assert_eq!(permissions.is_ok_and(|found| found.permits(Verb::Read)), may_read, "{earlier}");
        }
    }
}

#[test]
fn a_named_claim_is_required_also_under_its_default_name() {
    for (config, expected) in [
        (Config { jwt_verbs_claim: "verbs".into(), ..sign_on() }, Ok(vec![])),
        (Config { jwt_tenants_claim: "tenants".into(), ..sign_on() }, Err(Reason::NoTenant)),
        (Config { jwt_mask_claim: "mask".into(), ..sign_on() }, Err(Reason::Unknown)),
    ] {
        assert_eq!(verbs_of_member(&config, json!({})), expected);
    }
}

#[test]
fn only_claims_with_a_default_are_optional() {
    let named =
        Config { jwt_verbs_claim: "app.roles".into(), jwt_tenants_claim: "teams".into(), ..sign_on() };
    let optional = Config { oidc_claims_optional: true, ..named.clone() };

    for (config, multitenancy_enabled, expected) in [
        (sign_on(), false, "tenants verbs"),
        (sign_on(), true, "verbs"),
        (named, false, ""),
        (optional, false, "app app.roles teams"),
    ] {
        let policy = Policy::new(&config, multitenancy_enabled).unwrap();
        assert_eq!(Vec::from_iter(policy.optional_claims()).join(" "), expected);
    }
}

#[test]
fn optional_claims_lift_neither_masks_nor_multi_tenancy() {
    let optional = Config {
        jwt_verbs_claim: "scope".into(),
        jwt_tenants_claim: "teams".into(),
        oidc_claims_optional: true,
        ..sign_on()
    };
    assert_eq!(verbs_of_member(&optional, json!({})), Ok(vec![Verb::Read]));

    let member = json!({"groups": ["sre"]});
    let multi_tenant = Policy::new(&optional, true).unwrap();
    assert_eq!(
        multi_tenant.permissions(member.as_object().unwrap(), TokenUse::SignOn),
        Err(Reason::NoTenant.into())
    );

    let masked = Config { jwt_mask_claim: "mask".into(), ..optional };
    assert_eq!(verbs_of_member(&masked, json!({})), Err(Reason::Unknown));
}

#[test]
fn a_person_outside_the_allow_rules_can_only_send() {
    for person in [
        json!({"sub": "1", "groups": ["sales"]}),
        json!({"sub": "1", "email": "dev@other.example"}),
        json!({"sub": "1", "azp": "terminal"}),
        json!({"sub": "1", "oid": "2", "appid": "terminal"}),
        json!({"sub": "1", "azp": "terminal", "sid": "2", "preferred_username": "service-account-terminal"}),
        json!({"sub": "1", "oid": "1", "auth_time": 1}),
        json!({"azp": "terminal", "sid": "1"}),
    ] {
        for verb in [Verb::Read, Verb::Answer, Verb::Save, Verb::Admin] {
            let claims = granting(verb, person.clone());
            for token_use in [TokenUse::SignOn, TokenUse::Bearer(verb)] {
                assert_eq!(verbs(&sign_on(), &claims, token_use), Err(Reason::NotAllowed), "{claims}");
            }
            assert_eq!(
                verbs(&Config::default(), &claims, TokenUse::Bearer(verb)),
                Ok(vec![verb]),
                "no rules"
            );
        }

        let sender = granting(Verb::Write, person);
        assert_eq!(verbs(&sign_on(), &sender, TokenUse::Bearer(Verb::Write)), Ok(vec![Verb::Write]));
    }
}

#[test]
fn a_machine_has_what_its_claims_grant_and_no_more() {
    for machine in [
        json!({"sub": "system:serviceaccount:monitoring:grafana"}),
        json!({"client_id": "grafana"}),
        json!({"sub": "grafana", "client_id": "grafana", "auth_time": 1}),
        json!({"sub": "grafana@clients", "azp": "grafana"}),
        json!({"sub": "1", "oid": "1", "azp": "2", "groups": ["sre"]}),
        json!({"sub": "1", "azp": "grafana", "clientHost": "10.0.0.7"}),
        json!({"sub": "1", "azp": "Grafana", "preferred_username": "service-account-grafana"}),
    ] {
        assert_eq!(verbs(&sign_on(), &machine, READING), Err(Reason::NoTenant), "{machine}");

        let reader = granting(Verb::Read, machine);
        assert_eq!(verbs(&sign_on(), &reader, READING), Ok(vec![Verb::Read]), "{reader}");
    }
}

#[test]
fn a_rule_admits_a_machine_that_looks_like_a_person() {
    let claims = granting(Verb::Admin, json!({"sub": "robot", "azp": "prometheus"}));
    assert_eq!(verbs(&sign_on(), &claims, TokenUse::Bearer(Verb::Admin)), Ok(vec![Verb::Admin]));
}

#[test]
fn a_token_of_another_client_needs_claims() {
    assert_eq!(verbs_of_member(&sign_on(), json!({"azp": "vivace"})), Ok(vec![Verb::Read]));

    for claims in [
        json!({"groups": ["sre"], "azp": "wiki", "tenants": "all"}),
        json!({"sub": "robot", "azp": "prometheus", "tenants": "all"}),
    ] {
        assert_eq!(verbs(&sign_on(), &claims, READING), Ok(vec![]), "{claims}");
    }
}

#[test]
fn people_of_another_issuer_need_both_a_rule_and_claims() {
    let config = Config { jwt_issuer: "https://other.example".into(), ..sign_on() };
    let member = json!({"groups": ["sre"], "tenants": "all"});
    let stranger = json!({"groups": ["sales"]});

    assert_eq!(verbs(&config, &member, READING), Ok(vec![]));
    assert_eq!(verbs(&config, &granting(Verb::Read, member), READING), Ok(vec![Verb::Read]));
    assert_eq!(verbs(&config, &granting(Verb::Read, stranger), READING), Err(Reason::NotAllowed));
}

#[test]
fn only_the_text_all_means_every_tenant() {
    let named =
        |names: &[&str]| Some(Tenants::Named(names.iter().map(|name| name.parse().unwrap()).collect()));
    assert_eq!(parse_tenants(Some(&json!("all"))), Some(Tenants::All));
    assert_eq!(parse_tenants(Some(&json!(["all"]))), named(&["all"]));
    assert_eq!(parse_tenants(Some(&json!("all shop"))), named(&["all", "shop"]));
    for nobody in [None, Some(json!([])), Some(json!("")), Some(json!(["a/b"]))] {
        assert_eq!(parse_tenants(nobody.as_ref()), None, "{nobody:?}");
    }
}
