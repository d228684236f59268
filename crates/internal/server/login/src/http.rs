//! Calls to outside services, with the limits of an auth method and Go's error texts.
use std::{borrow::Cow, sync::Arc, time::Duration};

use proconsul_http_client::bounded::{
    Client, Failure, Method, Redirects, Request, Response, Route, Settings, StatusCode, Tls, Trust,
    header::{CACHE_CONTROL, CONTENT_TYPE},
};
use proconsul_types::internal::GoQuoted;
use tokio::sync::Semaphore;
use url::Url;

/// Longest time for one call, from the wait for its turn to the end of the answer.
pub const CALL_TIME_MAX: Duration = Duration::from_secs(10);

/// Most calls of one validator at a time. Others wait.
pub const CALLS_MAX: usize = 32;

/// Longest body of an answer.
pub const ANSWER_BYTES_MAX: usize = 1 << 20;

/// Most bytes of an answer that an error repeats.
const EXCERPT_BYTES_MAX: usize = 2048;

/// HTTP client of one auth method.
#[derive(Clone)]
pub(crate) struct Http {
    client: Arc<Client>,
}

pub(crate) struct Answer {
    pub(crate) status: StatusCode,
    pub(crate) content_type: String,
    /// `Retry-After`, if it is a number of seconds.
    pub(crate) retry_after: Option<Duration>,
    /// `max-age` of `Cache-Control`.
    pub(crate) max_age: Option<Duration>,
    pub(crate) body: Vec<u8>,
}

impl Answer {
    fn of(response: Response) -> Self {
        Self {
            status: response.status,
            content_type: response.header(CONTENT_TYPE).unwrap_or_default().into(),
            retry_after: response.retry_after(),
            max_age: response.headers.get_all(CACHE_CONTROL).iter().find_map(|value| max_age(value.to_str().ok()?)),
            body: response.body,
        }
    }

    /// Beginning of the body, for an error.
    pub(crate) fn excerpt(&self) -> Cow<'_, str> {
        String::from_utf8_lossy(self.body.get(..EXCERPT_BYTES_MAX).unwrap_or(&self.body))
    }
}

impl Http {
    pub(crate) fn new(trust: Trust, redirects: Redirects) -> Result<Self, String> {
        let route = Route::of_environment(|name| std::env::var(name).ok());
        let settings = Settings {
            redirects,
            in_flight: Some(Arc::new(Semaphore::new(CALLS_MAX))),
            ..Settings::new(Tls { trust, ..Tls::default() }, route, ANSWER_BYTES_MAX)
        };
        Ok(Self { client: Client::new(settings).map(Arc::new).map_err(|failure| failure.to_string())? })
    }

    pub(crate) async fn get(&self, url: &str) -> Result<Answer, String> {
        let unsupported = |scheme: &str| format!("Get {}: unsupported protocol scheme \"{scheme}\"", GoQuoted(url));
        match Url::parse(url) {
            Ok(url) if matches!(url.scheme(), "http" | "https") => self.send(Request::new(Method::GET, url)).await,
            Ok(url) => Err(unsupported(url.scheme())),
            Err(url::ParseError::RelativeUrlWithoutBase) => Err(unsupported("")),
            Err(error) => Err(format!("parse {}: {error}", GoQuoted(url))),
        }
    }

    /// Sends a GET or a POST, which must change nothing: a login only reads, also by a `TokenReview`. An answer of any status is a success.
    pub(crate) async fn send(&self, mut request: Request) -> Result<Answer, String> {
        // The builder moves a user and password from the URL, which errors show, into a header.
        let call =
            self.client.request(request.method().clone(), request.url().clone()).headers(request.headers().clone());
        let mut call = call.build().map_err(|error| error.without_url().to_string())?;
        *call.body_mut() = request.body_mut().take();
        let (verb, url) = (if call.method() == Method::GET { "Get" } else { "Post" }, call.url().clone());
        let cause = match self.client.send_read(call, CALL_TIME_MAX).await {
            Ok(response) => return Ok(Answer::of(response)),
            Err(failure) => cause_text(&failure, &url),
        };
        // Parsing gives a slash to a configured URL without a path. Go shows it as it was written.
        let shown = url.as_str().strip_suffix('/').filter(|_| verb == "Get" && url.path() == "/");
        Err(format!("{verb} {}: {cause}", GoQuoted(shown.unwrap_or(url.as_str()))))
    }
}

/// Reads the directive `max-age` of a `Cache-Control` header.
fn max_age(directives: &str) -> Option<Duration> {
    let (_, seconds) = directives
        .split(',')
        .filter_map(|it| it.trim().split_once('='))
        .find(|it| it.0.eq_ignore_ascii_case("max-age"))?;
    seconds.trim_matches('"').parse().ok().map(Duration::from_secs)
}

fn cause_text(failure: &Failure, url: &Url) -> String {
    match (failure, url.host_str().zip(url.port_or_known_default())) {
        (Failure::Refused(_), Some((host, port))) => format!("dial tcp {host}:{port}: connect: connection refused"),
        (Failure::TimedOut(limit), _) => format!("no answer within {limit:?}"),
        (Failure::TooLong(limit), _) => format!("answer is longer than {limit} bytes"),
        _ => failure.to_string(),
    }
}
