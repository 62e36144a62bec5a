//! The cookies of a scenario's HTTP requests. All are stored, so that a refusal can be traced to
//! one that was not sent.

use crate::{
    base::{
        assumption::{Assumption, Kind},
        time,
    },
    plan::spec::declare,
    scenario::steps::{Failure, Step, World, caveat},
    survival::traffic::{HttpAnswer, HttpRequest},
};
use cookie_rs::Cookie;
use cucumber::given;
use k8s_openapi::jiff::{Timestamp, fmt::rfc2822::DateTimeParser};
use std::{
    cmp::Reverse,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

const KEEP_COOKIES: &str = "add: Given the client keeps cookies";
const SAME_HOST: &str =
    "if both Services are behind one host name, give both requests the same Host header";

declare!(the_client_keeps_cookies: OnlyReads);
/// HTTP requests send the cookies of earlier answers, as a browser does. A `Cookie` header in a
/// table replaces them.
#[given(expr = "the client keeps cookies")]
async fn the_client_keeps_cookies(world: &mut World) -> Step {
    Cookies::of(world).jar().sends_cookies = true;
    Ok(())
}

/// A handle on the jar of a scenario.
#[derive(Clone, Default)]
pub(super) struct Cookies(Arc<Mutex<CookieJar>>);

impl Cookies {
    pub(super) fn of(world: &World) -> Self {
        world.state.get::<Self>().clone()
    }

    fn jar(&self) -> MutexGuard<'_, CookieJar> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn add_to(&self, request: &HttpRequest) -> OutgoingRequest {
        self.jar().outgoing(request, time::now())
    }

    pub(super) fn store(&self, sent: OutgoingRequest, answer: &HttpAnswer) {
        self.jar().store(sent, answer, time::now());
    }
}

/// Says on the tick that a cookie stayed behind. Any status may follow from that, such as 200 with
/// an empty cart.
pub(super) fn qualify_pass(world: &mut World) {
    let answer = Cookies::of(world).jar().doubtful.clone();
    if let Some(answer) = answer {
        caveat::add(
            world,
            format!("although a cookie was not sent ({})", answer.cookie.remedy),
            answer.text(),
        );
    }
}

/// After a refusal or a redirect without a cookie, a wrong answer is no violation.
pub(super) fn explain(world: &World, failure: Failure) -> Failure {
    let refusal = Cookies::of(world).jar().refusal.clone();
    failure.held_against(
        refusal.map(|refusal| Assumption::hindering(Kind::Ignored, "cookies", refusal.text())),
    )
}

/// A request as it is sent.
pub(super) struct OutgoingRequest {
    pub(super) request: HttpRequest,
    withheld: Option<WithheldCookie>,
}

/// A cookie that a browser may have sent.
#[derive(Clone)]
struct WithheldCookie {
    name: String,
    remedy: &'static str,
    /// The request went to the host that set it.
    is_of_host: bool,
}

/// An answer that a withheld cookie may have caused.
#[derive(Clone)]
struct AnswerWithoutCookie {
    status: u16,
    cookie: WithheldCookie,
}

impl AnswerWithoutCookie {
    fn text(&self) -> String {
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
    /// The first refusal or redirect of the scenario.
    refusal: Option<AnswerWithoutCookie>,
    /// The first answer that is one, or whose request lacked a cookie of its own host.
    doubtful: Option<AnswerWithoutCookie>,
}

impl CookieJar {
    fn outgoing(&self, request: &HttpRequest, now: Timestamp) -> OutgoingRequest {
        let mut request = request.clone();
        if header(&request.headers, "cookie").is_some() {
            return OutgoingRequest { request, withheld: None };
        }

        let address = Address::of(&request);
        let mut for_path: Vec<&StoredCookie> =
            self.stored.iter().filter(|cookie| cookie.is_for(&address.path, now)).collect();
        for_path.sort_by_key(|cookie| Reverse(cookie.path.len()));

        let mut pairs = Vec::new();
        let mut withheld = None;
        for cookie in for_path {
            let is_of_host = cookie.host.as_ref().is_none_or(|host| *host == address.host);
            if self.sends_cookies && is_of_host {
                pairs.push(format!("{}={}", cookie.name, cookie.value));
            } else if is_of_host || withheld.is_none() {
                let remedy = if self.sends_cookies { SAME_HOST } else { KEEP_COOKIES };
                withheld = Some(WithheldCookie { name: cookie.name.clone(), remedy, is_of_host });
            }
        }

        if pairs.is_empty() {
            return OutgoingRequest { request, withheld };
        }
        // A host with cookies of its own does not need those of another.
        request.headers.push(("Cookie".to_owned(), pairs.join("; ")));
        OutgoingRequest { request, withheld: None }
    }

    fn store(&mut self, sent: OutgoingRequest, answer: &HttpAnswer, now: Timestamp) {
        let may_ask_for_login = matches!(answer.status, 301..=303 | 307 | 308 | 401 | 403);
        if let Some(cookie) = sent.withheld.filter(|cookie| may_ask_for_login || cookie.is_of_host)
        {
            let without_cookie = AnswerWithoutCookie { status: answer.status, cookie };
            if may_ask_for_login && self.refusal.is_none() {
                self.refusal = Some(without_cookie.clone());
            }
            self.doubtful.get_or_insert(without_cookie);
        }

        let address = Address::of(&sent.request);
        let lines =
            answer.headers.iter().filter(|(name, _)| name.eq_ignore_ascii_case("set-cookie"));
        for cookie in lines.filter_map(|(_, line)| StoredCookie::parse(line, &address, now)) {
            self.stored.retain(|old| {
                (&old.name, &old.host, &old.path) != (&cookie.name, &cookie.host, &cookie.path)
            });
            self.stored.push(cookie);
        }
    }
}

/// What decides which cookies belong to a request. A port does not.
struct Address {
    host: String,
    path: String,
}

impl Address {
    fn of(request: &HttpRequest) -> Self {
        let url = request.url.trim_start_matches("http://");
        let (authority, path) = url.split_at(url.find('/').unwrap_or(url.len()));
        let authority = header(&request.headers, "host").unwrap_or(authority);
        let host = authority.split(':').next().unwrap_or_default().to_lowercase();
        let path = path.split(['?', '#']).next().unwrap_or_default().to_owned();
        Self { host, path }
    }

    /// The path of a cookie that names none.
    fn folder(&self) -> &str {
        match self.path.rsplit_once('/') {
            None | Some(("", _)) => "/",
            Some((folder, _)) => folder,
        }
    }
}

/// `Secure` is ignored: in production, TLS ends in front of the Service.
struct StoredCookie {
    name: String,
    value: String,
    /// `None` for a cookie with a `Domain`. That is a name of production, so it goes to every
    /// Service.
    host: Option<String>,
    path: String,
    /// In milliseconds since 1970.
    expires: Option<i64>,
}

impl StoredCookie {
    fn parse(line: &str, address: &Address, now: Timestamp) -> Option<Self> {
        let mut parts = line.split(';');
        let pair = Cookie::parse(parts.next()?).ok()?;

        // The parser refuses a whole line for one wrong attribute, which a browser only skips.
        let attributes: Vec<String> = parts.map(|attribute| format!("a=b;{attribute}")).collect();
        let attributes: Vec<Cookie<'_>> =
            attributes.iter().rev().filter_map(|line| Cookie::parse(line.as_str()).ok()).collect();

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
            name: pair.name().to_owned(),
            value: pair.value().to_owned(),
            host: (!has_domain).then(|| address.host.clone()),
            path: path.unwrap_or_else(|| address.folder()).to_owned(),
            expires,
        })
    }

    fn is_for(&self, path: &str, now: Timestamp) -> bool {
        let Some(rest) = path.strip_prefix(&self.path) else { return false };
        let is_below = rest.is_empty() || rest.starts_with('/') || self.path.ends_with('/');
        is_below && self.expires.is_none_or(|expires| now.as_millisecond() < expires)
    }
}

/// PHP and others write `01-Jan-1970`.
fn parse_date(text: &str) -> Option<i64> {
    let without_weekday = text.split_once(", ").map_or(text, |(_, date)| date);
    let date = DateTimeParser::new().parse_timestamp(without_weekday.replacen('-', " ", 2)).ok()?;
    Some(date.as_millisecond())
}

fn header<'h>(headers: &'h [(String, String)], name: &str) -> Option<&'h str> {
    headers.iter().find(|(own, _)| own.eq_ignore_ascii_case(name)).map(|(_, value)| value.as_str())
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
    #[case(false, "shop:80/", 401, Some(KEEP_COOKIES))]
    #[case(false, "shop:80/", 302, Some(KEEP_COOKIES))]
    #[case(false, "shop:80/", 500, None)]
    #[case(true, "shop:80/", 401, None)]
    #[case(true, "admin:80/", 403, Some(SAME_HOST))]
    fn only_a_refusal_without_the_cookie_is_in_doubt(
        #[case] sends_cookies: bool,
        #[case] url: &str,
        #[case] status: u16,
        #[case] remedy: Option<&str>,
    ) {
        let mut jar = after_login(sends_cookies, &["id=1; Path=/"]);
        jar.store(jar.outgoing(&request(url), at(1)), &answer(status, &[]), at(1));
        assert_eq!(jar.refusal.map(|refusal| refusal.cookie.remedy), remedy);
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
        assert_eq!((jar.doubtful.is_some(), jar.refusal.is_some()), (is_doubtful, false));
    }

    proptest::proptest! {
        #![proptest_config(crate::seeded(256))]

        #[test]
        fn no_attribute_changes_the_name_or_the_value(attributes in "(;|; |=|Path|Max-Age|Expires|Domain|SameSite|/|é|-|9999999999999|, ){0,12}") {
            let cookie = StoredCookie::parse(&format!("id=1;{attributes}"), &Address::of(&request("shop:80/")), at(0)).expect("a cookie");
            assert_eq!((cookie.name.as_str(), cookie.value.as_str()), ("id", "1"));
            assert!(cookie.path.starts_with('/'));
        }
    }
}
