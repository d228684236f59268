//! Background work of the resolver, on every server.
use std::{
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use futures_util::{StreamExt, stream};
use tokio::time::{sleep, timeout};

use super::{Process, Resolver, secrets::SecretRef};
use crate::{Context, acl::DownPolicy};

/// Time between two looks for cached tokens that are due.
const RENEW_INTERVAL: Duration = Duration::from_secs(1);

/// Tokens that are renewed at a time.
const RENEWALS_MAX: usize = 32;

/// Time after which unused permissions are freed, and warnings are repeated.
const SWEEP_INTERVAL: Duration = Duration::from_secs(300);

impl Resolver {
    /// Renews the cached tokens that queries and streams wait with, and frees unused permissions, until the future is dropped.
    pub async fn run(self: Arc<Self>, context: Arc<Context>) {
        if self.settings.enabled {
            tokio::join!(self.renew_needed(&context), self.sweep());
        }
    }

    async fn renew_needed(&self, context: &Context) {
        while !self.is_primary() {
            let _on_time = timeout(RENEW_INTERVAL, self.renewal_wanted.notified()).await;
            self.renew_due().await;
            let has_changed = self.cache_changed.swap(false, Relaxed);
            if has_changed {
                context.lot.evaluate_all();
            }
            if has_changed || !self.cache.is_empty() {
                context.feed.review(self);
            }
        }
    }

    /// As [`run`](Self::run), for the resolver [of a client agent](Self::of_client).
    pub async fn run_on_client(&self) {
        let renew = async {
            loop {
                // Under the other policies, the call that finds a token outdated begins its renewal.
                match self.settings.down_policy {
                    DownPolicy::AsyncCache => sleep(RENEW_INTERVAL).await,
                    _ => self.renewal_wanted.notified().await,
                }
                self.renew_due().await;
            }
        };
        let follow = async {
            if let (Some(default), Process::Client(client)) = (&self.settings.servers_default, &self.process) {
                default.refresh(&client.servers, &self.datacenter).await;
            }
        };
        if self.settings.enabled {
            tokio::join!(renew, follow, self.sweep());
        }
    }

    async fn renew_due(&self) {
        let renewals = stream::iter(self.cache.due()).for_each_concurrent(RENEWALS_MAX, |secret| async move {
            // The token's next call gets the error.
            let _refused = self.renew(SecretRef(&secret.0)).await;
        });
        renewals.await;
    }

    async fn sweep(&self) {
        loop {
            let epoch = self.kept.epoch();
            sleep(SWEEP_INTERVAL).await;
            self.kept.drop_before(epoch);
            self.cache.drop_dead();
            self.compiler.prune();
            self.warned.store(false, Relaxed);
            if let Some(dry_run) = &self.dry_run {
                dry_run.forget();
            }
        }
    }
}
