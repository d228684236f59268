//! Methods that return no `Result`.
use proconsul_rpc::{CallError, Result, Streaming, Watched};
use serde::{Deserialize, Serialize};

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Page<T>(T);

type Aliased<T> = Result<T, std::io::Error>;

#[proconsul_rpc::service(inline)]
trait Plain {
    async fn nothing(&self) {}
    async fn add(&self, a: i32, b: i32) -> i32 {
        a + b
    }
    async fn pair(&self) -> (u8, Option<String>) {
        (1, None)
    }
    async fn page(&self) -> Page<u8> {
        Page(2)
    }
    async fn aliased(&self) -> Aliased<u8> {
        Err(std::io::Error::other("no disk"))
    }
    async fn verdict(&self) -> Result<Result<u8, String>> {
        Ok(Err("a value".into()))
    }
    async fn digits(&self) -> Streaming<u8> {
        Streaming::of([3])
    }
    #[rpc(watch)]
    async fn level(&self) -> Watched<u8> {
        Watched::new(4)
    }
}

impl Plain for () {}

#[tokio::test(start_paused = true)]
async fn a_method_may_return_a_plain_value_and_an_alias_of_result_is_still_a_result() {
    let plain = PlainClient::mock(()).await.unwrap();
    plain.nothing().await.unwrap();
    assert_eq!(plain.add(1, 2).await.unwrap(), 3);
    assert_eq!(plain.pair().await.unwrap(), (1, None));
    assert_eq!(plain.page().await.unwrap(), Page(2));
    assert!(matches!(plain.aliased().await, Err(CallError::Failed(text)) if text == "no disk"));
    assert_eq!(plain.verdict().await.unwrap(), Err("a value".into()));
    assert_eq!(plain.digits().await.unwrap().message().await.unwrap(), Some(3));
    assert_eq!(plain.level().changed().await.unwrap(), 4);
}
