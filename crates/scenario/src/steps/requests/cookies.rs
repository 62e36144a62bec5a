//! The cookie jar for a scenario's HTTP requests.
//!
//! Cookies are sent only after the step `the client keeps cookies`. But they are always stored, so
//! that a refused request can be traced to a cookie that was not sent. Such a cookie is "withheld".

use crate::steps::{Failure, StepResult, World, caveat};
use cookie_rs::Cookie;
use cucumber::given;
use k8s_openapi::jiff::{Timestamp, fmt::rfc2822::DateTimeParser};
use redis_conformance_base::{
    assumption::{Assumption, AssumptionKind},
    time,
};
use redis_conformance_plan::spec::declare;
use redis_conformance_traffic::{HttpAnswer, HttpRequest};
use std::{
    cmp::Reverse,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

/// The advice if a cookie was not sent because the scenario does not keep cookies.
const KEEP_COOKIES_ADVICE: &str = "add: Given the client keeps cookies";
/// The advice if a cookie was not sent because it belongs to another host.
const SAME_HOST_ADVICE: &str =
    "if both Services are behind one host name, give both requests the same Host header";

declare!(the_client_keeps_cookies: OnlyReads);
/// HTTP requests send the cookies of earlier answers, as a browser does. A `Cookie` header in a
/// table replaces them.
#[given(expr = "the client keeps cookies")]
async fn the_client_keeps_cookies(world: &mut World) -> StepResult {
    Cookies::for_scenario(world).start_sending();
    Ok(())
}

/// A shared handle to the cookie jar of a scenario.
#[derive(Clone, Default)]
pub(super) struct Cookies(Arc<Mutex<CookieJar>>);

impl Cookies {
    pub(super) fn for_scenario(world: &World) -> Self {
        world.state.get::<Self>().clone()
    }

    pub(super) fn start_sending(&self) {
        self.jar().sends_cookies = true;
    }

    fn jar(&self) -> MutexGuard<'_, CookieJar> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns a copy of the request with the cookies that belong to it.
    pub(super) fn add_to(&self, request: &HttpRequest) -> OutgoingRequest {
        self.jar().outgoing(request, time::now())
    }

    /// Stores the cookies that the answer sets.
    pub(super) fn store(&self, sent: OutgoingRequest, answer: &HttpAnswer) {
        self.jar().store(sent, answer, time::now());
    }
}

/// Adds a caveat, a reservation that the report shows beside a pass, if a cookie was withheld. A
/// missing cookie can lead to any status, such as 200 with an empty cart.
pub(super) fn add_caveat_for_withheld_cookie(world: &mut World) {
    let Some(answer) = Cookies::for_scenario(world).jar().first_doubtful_answer.clone() else {
        return;
    };
    let summary = format!("although a cookie was not sent ({})", answer.cookie.remedy);
    caveat::add(world, summary, answer.describe());
}

/// Turns a violation into "not tested" if a request that lacked a cookie was refused or redirected.
/// The missing cookie may then explain the failure.
pub(super) fn downgrade_failure(world: &World, failure: Failure) -> Failure {
    let refusal = Cookies::for_scenario(world).jar().first_refusal.clone();
    let assumption = refusal.map(|refusal| {
        Assumption::hindering(AssumptionKind::Ignored, "cookies", refusal.describe())
    });
    failure.skipped_if_explained_by(assumption)
}

/// A request after its cookies were added.
pub(super) struct OutgoingRequest {
    pub(super) request: HttpRequest,
    withheld: Option<WithheldCookie>,
}

/// A cookie that was not sent, although a browser might have sent it.
#[derive(Clone)]
struct WithheldCookie {
    name: String,
    /// How to change the scenario so that the cookie is sent.
    remedy: &'static str,
    /// Whether the request went to the host that set the cookie.
    is_same_host: bool,
}

/// An answer that a withheld cookie may have caused.
#[derive(Clone)]
struct AnswerWithoutCookie {
    status: u16,
    cookie: WithheldCookie,
}

impl AnswerWithoutCookie {
    fn describe(&self) -> String {
        format!(
            "a request without the cookie {} of an earlier answer got status {} ({})",
            self.cookie.name, self.status, self.cookie.remedy
        )
    }
}

#[derive(Default)]
struct CookieJar {
    sends_cookies: bool,
    stored: Vec<StoredCookie>,
    /// The first refusal or redirect of a request that lacked a cookie. It can explain a later
    /// failure.
    first_refusal: Option<AnswerWithoutCookie>,
    /// The first answer that casts doubt on a pass: such a refusal or redirect, or any answer to a
    /// request that lacked a cookie of its own host.
    first_doubtful_answer: Option<AnswerWithoutCookie>,
}

impl CookieJar {
    /// Returns a copy of the request with a `Cookie` header, or with the record of a withheld
    /// cookie. A request whose step has set that header itself stays as it is.
    fn outgoing(&self, request: &HttpRequest, now: Timestamp) -> OutgoingRequest {
        let mut request = request.clone();
        if header(&request.headers, "cookie").is_some() {
            return OutgoingRequest { request, withheld: None };
        }

        let scope = CookieScope::from_request(&request);
        let mut candidates: Vec<&StoredCookie> =
            self.stored.iter().filter(|cookie| cookie.applies_to(&scope.path, now)).collect();
        // Browsers send the cookies with the longest paths first.
        candidates.sort_by_key(|cookie| Reverse(cookie.path.len()));

        let mut pairs = Vec::new();
        let mut withheld = None;
        for cookie in candidates {
            let is_same_host = cookie.host.as_ref().is_none_or(|host| *host == scope.host);
            if self.sends_cookies && is_same_host {
                pairs.push(format!("{}={}", cookie.name, cookie.value));
            } else if is_same_host || withheld.is_none() {
                // Only one withheld cookie is reported. One of this host replaces one of another.
                let remedy =
                    if self.sends_cookies { SAME_HOST_ADVICE } else { KEEP_COOKIES_ADVICE };
                withheld = Some(WithheldCookie { name: cookie.name.clone(), remedy, is_same_host });
            }
        }

        if pairs.is_empty() {
            return OutgoingRequest { request, withheld };
        }
        // The request has cookies of its own host, so one of another host is not reported as
        // withheld.
        request.headers.push(("Cookie".to_owned(), pairs.join("; ")));
        OutgoingRequest { request, withheld: None }
    }

    fn store(&mut self, sent: OutgoingRequest, answer: &HttpAnswer, now: Timestamp) {
        // A missing cookie of this host may change any answer. One that another host has set is
        // suspected only if the answer looks like a call to log in: a redirect, 401 or 403.
        let may_ask_for_login = matches!(answer.status, 301..=303 | 307 | 308 | 401 | 403);
        if let Some(cookie) = sent.withheld
            && (may_ask_for_login || cookie.is_same_host)
        {
            let without_cookie = AnswerWithoutCookie { status: answer.status, cookie };
            if may_ask_for_login && self.first_refusal.is_none() {
                self.first_refusal = Some(without_cookie.clone());
            }
            self.first_doubtful_answer.get_or_insert(without_cookie);
        }

        let scope = CookieScope::from_request(&sent.request);
        for (name, line) in &answer.headers {
            if name.eq_ignore_ascii_case("set-cookie")
                && let Some(cookie) = StoredCookie::parse(line, &scope, now)
            {
                self.stored.retain(|old| !cookie.replaces(old));
                self.stored.push(cookie);
            }
        }
    }
}

/// The parts of a URL that decide which cookies belong to a request. The port is not one of them.
struct CookieScope {
    host: String,
    path: String,
}

impl CookieScope {
    fn from_request(request: &HttpRequest) -> Self {
        let url = request.url.trim_start_matches("http://");
        let (authority, path) = url.split_at(url.find('/').unwrap_or(url.len()));
        let authority = header(&request.headers, "host").unwrap_or(authority);

        let host = authority.split(':').next().unwrap_or_default().to_lowercase();
        let path = path.split(['?', '#']).next().unwrap_or_default().to_owned();
        Self { host, path }
    }

    /// Returns the path for a cookie without a `Path` attribute: the folder of the request's path.
    fn default_path(&self) -> &str {
        match self.path.rsplit_once('/') {
            None | Some(("", _)) => "/",
            Some((folder, _)) => folder,
        }
    }
}

/// A cookie in the jar. `Secure` is ignored, because in production TLS ends in front of the
/// Service.
struct StoredCookie {
    name: String,
    value: String,
    /// `None` for a cookie with a `Domain`. That domain exists only in production, so such a cookie
    /// goes to every Service.
    host: Option<String>,
    path: String,
    /// The expiry in milliseconds since 1970, or `None` for a cookie that does not expire.
    expires: Option<i64>,
}

impl StoredCookie {
    /// Parses the value of a `Set-Cookie` header.
    fn parse(line: &str, scope: &CookieScope, now: Timestamp) -> Option<Self> {
        let mut parts = line.split(';');
        let name_and_value = Cookie::parse(parts.next()?).ok()?;

        // The parser refuses a whole line for one wrong attribute, such as `Max-Age=soon`, which a
        // browser only skips. So each attribute is parsed alone, on the dummy cookie `a=b`. If an
        // attribute is repeated, the last one counts, so the list is searched from its end.
        let dummy_lines: Vec<String> = parts.map(|attribute| format!("a=b;{attribute}")).collect();
        let attributes: Vec<Cookie<'_>> =
            dummy_lines.iter().rev().filter_map(|line| Cookie::parse(line.as_str()).ok()).collect();

        let has_domain =
            attributes.iter().filter_map(Cookie::domain).any(|domain| !domain.is_empty());
        let path = attributes.iter().find_map(Cookie::path).filter(|path| path.starts_with('/'));
        let lifetime = attributes
            .iter()
            .find_map(Cookie::max_age)
            .map(|age| i64::try_from(age.as_millis()).unwrap_or(i64::MAX));
        let expires = match lifetime {
            Some(lifetime) => Some(now.as_millisecond().saturating_add(lifetime)),
            None => attributes.iter().filter_map(Cookie::expires).find_map(parse_date),
        };

        Some(Self {
            name: name_and_value.name().to_owned(),
            value: name_and_value.value().to_owned(),
            host: (!has_domain).then(|| scope.host.clone()),
            path: path.unwrap_or_else(|| scope.default_path()).to_owned(),
            expires,
        })
    }

    fn replaces(&self, old: &Self) -> bool {
        self.name == old.name && self.host == old.host && self.path == old.path
    }

    /// Whether the cookie covers this path and has not expired.
    fn applies_to(&self, path: &str, now: Timestamp) -> bool {
        let Some(rest) = path.strip_prefix(&self.path) else { return false };
        // The cookie path `/account` covers `/account/me`, but not `/accounts`.
        let is_below = rest.is_empty() || rest.starts_with('/') || self.path.ends_with('/');
        is_below && self.expires.is_none_or(|expires| now.as_millisecond() < expires)
    }
}

/// Parses an `Expires` date to milliseconds since 1970. PHP and others write `01-Jan-1970`.
fn parse_date(text: &str) -> Option<i64> {
    let without_weekday = text.split_once(", ").map_or(text, |(_, date)| date);
    let date = DateTimeParser::new().parse_timestamp(without_weekday.replacen('-', " ", 2)).ok()?;
    Some(date.as_millisecond())
}

fn header<'h>(headers: &'h [(String, String)], name: &str) -> Option<&'h str> {
    headers
        .iter()
        .find(|(header, _)| header.eq_ignore_ascii_case(name))
        .map(|(_, value)| value.as_str())
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;

    fn at(second: i64) -> Timestamp {
        Timestamp::from_second(1_800_000_000 + second).expect("a time")
    }

    fn request(url: &str) -> HttpRequest {
        HttpRequest { url: format!("http://{url}"), ..HttpRequest::default() }
    }

    fn answer(status: u16, cookies: &[&str]) -> HttpAnswer {
        HttpAnswer {
            status,
            headers: cookies.iter().map(|line| ("set-cookie".into(), (*line).into())).collect(),
            body: Vec::new(),
        }
    }

    fn after_login(sends_cookies: bool, cookies: &[&str]) -> CookieJar {
        let mut jar = CookieJar { sends_cookies, ..CookieJar::default() };
        jar.store(
            jar.outgoing(&request("shop:80/account/login"), at(0)),
            &answer(200, cookies),
            at(0),
        );
        jar
    }

    #[rstest]
    #[case::another_port(&["id=a%20b==; Path=/; Secure; HttpOnly"], "shop:81/me?a=1", Some("id=a%20b=="))]
    #[case::the_folder_of_the_login(&["id=1"], "shop:80/account/me", Some("id=1"))]
    #[case::outside_that_folder(&["id=1"], "shop:80/accounts", None)]
    #[case::longest_path_first(&["a=1; Path=/", "b=2; Path=/me"], "shop:80/me", Some("b=2; a=1"))]
    #[case::replaced(&["id=1; Path=/", "id=2; Path=/"], "shop:80/", Some("id=2"))]
    #[case::another_service(&["id=1; Path=/"], "admin:80/", None)]
    #[case::a_domain(&["id=1; Path=/; Domain=shop.example"], "admin:80/", Some("id=1"))]
    #[case::too_old(&["id=1; Path=/; Max-Age=10"], "shop:80/", None)]
    #[case::age_outweighs_date(&["id=1; Path=/; Max-Age=11; Expires=Thu, 01 Jan 1970 00:00:00 GMT"], "shop:80/", Some("id=1"))]
    #[case::deleted(&["id=1; Path=/", "id=; Path=/; Expires=Thu, 01 Jan 1970 00:00:00 GMT"], "shop:80/", None)]
    #[case::deleted_by_php(&["id=1; Path=/; expires=Thu, 01-Jan-1970 00:00:01 GMT"], "shop:80/", None)]
    #[case::wrong_attributes(&["id=1; SameSite=; Max-Age=soon; Expires=never; Path=/"], "shop:80/", Some("id=1"))]
    fn a_request_gets_the_cookies_of_its_host_and_path(
        #[case] cookies: &[&str],
        #[case] url: &str,
        #[case] expected: Option<&str>,
    ) {
        let outgoing = after_login(true, cookies).outgoing(&request(url), at(10));
        assert_eq!(header(&outgoing.request.headers, "cookie"), expected);
    }

    #[rstest]
    #[case(false, "shop:80/", 401, Some(KEEP_COOKIES_ADVICE))]
    #[case(false, "shop:80/", 302, Some(KEEP_COOKIES_ADVICE))]
    #[case(false, "shop:80/", 500, None)]
    #[case(true, "shop:80/", 401, None)]
    #[case(true, "admin:80/", 403, Some(SAME_HOST_ADVICE))]
    fn only_a_refusal_without_the_cookie_is_in_doubt(
        #[case] sends_cookies: bool,
        #[case] url: &str,
        #[case] status: u16,
        #[case] remedy: Option<&str>,
    ) {
        let mut jar = after_login(sends_cookies, &["id=1; Path=/"]);
        jar.store(jar.outgoing(&request(url), at(1)), &answer(status, &[]), at(1));
        assert_eq!(jar.first_refusal.map(|refusal| refusal.cookie.remedy), remedy);
    }

    #[rstest]
    #[case::dropped(false, "shop:80/cart", true)]
    #[case::sent(true, "shop:80/cart", false)]
    #[case::of_another_host(false, "admin:80/cart", false)]
    fn a_success_without_the_cookie_limits_only_the_tick(
        #[case] sends_cookies: bool,
        #[case] url: &str,
        #[case] is_doubtful: bool,
    ) {
        let mut jar = after_login(sends_cookies, &["id=1; Path=/"]);
        jar.store(jar.outgoing(&request(url), at(1)), &answer(200, &[]), at(1));
        assert_eq!(
            (jar.first_doubtful_answer.is_some(), jar.first_refusal.is_some()),
            (is_doubtful, false)
        );
    }

    proptest::proptest! {
        #![proptest_config(redis_conformance_testing::seeded(256))]

        #[test]
        fn no_attribute_changes_the_name_or_the_value(attributes in "(;|; |=|Path|Max-Age|Expires|Domain|SameSite|/|é|-|9999999999999|, ){0,12}") {
            let cookie = StoredCookie::parse(&format!("id=1;{attributes}"), &CookieScope::from_request(&request("shop:80/")), at(0)).expect("a cookie");
            assert_eq!((cookie.name.as_str(), cookie.value.as_str()), ("id", "1"));
            assert!(cookie.path.starts_with('/'));
        }
    }
}
