//! A service that sets `typed_error` for all its methods.
use proconsul_rpc::{CallError, Result, Schema, Streaming, TypedError, Watched};
use serde::{Deserialize, Serialize};

#[derive(Debug, PartialEq, Serialize, Deserialize, thiserror::Error)]
#[error("the wallet is locked")]
struct Locked;

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Page<T>(T);

type Checked<T> = Result<T, Locked>;

macro_rules! wallet {
    ($name:ident($($of_service:tt)*), $typed:meta, $untyped:meta) => {
        #[proconsul_rpc::service(name = "Wallet", $($of_service)*)]
        trait $name {
            #[$typed]
            async fn pay(&self) -> Result<u8, Locked> {
                Err(Locked)
            }
            #[$typed]
            async fn aliased(&self) -> Checked<u8> {
                Err(Locked)
            }
            #[$typed]
            async fn history(&self) -> Checked<Streaming<u8, Locked>> {
                Err(Locked)
            }
            #[$typed]
            #[rpc(watch)]
            async fn balance(&self) -> Checked<Watched<u8>> {
                Err(Locked)
            }
            #[$untyped]
            async fn export(&self) -> Result<()> {
                Err("no disk".into())
            }
            async fn page(&self) -> Page<u8> {
                Page(2)
            }
            async fn digits(&self) -> Streaming<u8> {
                Streaming::of([3])
            }
        }
    };
}

wallet!(Whole(typed_error), rpc(), rpc(typed_error = false));
wallet!(OneByOne(), rpc(typed_error), rpc());

impl Whole for () {}

#[tokio::test(start_paused = true)]
async fn each_result_has_a_typed_error_and_plain_values_have_none() {
    let wallet = WholeClient::mock(()).await.unwrap();
    assert!(matches!(wallet.pay().await, Err(TypedError::Declared(Locked))));
    assert!(matches!(wallet.aliased().await, Err(TypedError::Declared(Locked))));
    assert!(matches!(wallet.history().await, Err(TypedError::Declared(Locked))));
    assert!(matches!(wallet.balance().changed().await, Err(TypedError::Declared(Locked))));
    assert!(matches!(wallet.export().await, Err(CallError::Failed(text)) if text == "no disk"));
    assert!(matches!(wallet.page().await, Ok::<_, CallError>(Page(2))));
    assert!(matches!(wallet.digits().await.unwrap().message().await, Ok::<_, CallError>(Some(3))));
}

#[test]
fn the_schema_is_the_same_as_with_the_option_on_each_method() {
    assert_eq!(Schema::of::<WholeClient>().to_string(), Schema::of::<OneByOneClient>().to_string());
}
