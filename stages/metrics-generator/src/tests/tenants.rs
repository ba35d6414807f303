//! What happens to tenants whose samples the receiver does not take.

use vivace_model::TenantId;

use super::*;

const GOOD: &str = "good";
const LIMITED: &str = "limited";

impl World {
    /// Both tenants send a span each second.
    async fn pass_for_both(&mut self, name: &str, seconds: u64) {
        for _ in 0..seconds {
            for tenant in [GOOD, LIMITED] {
                self.next_id += 1;
                let id = self.next_id.to_be_bytes();
                let span = Span { trace_id: [id, id].concat(), span_id: id.to_vec(), ..span(1, name, 10) };
                let value = record(&[("service.name", "shop")], vec![span]).into();
                let headers = vec![(TenantId::HEADER.to_owned(), tenant.to_owned().into())];
                let partition = Partition(u32::from(id[7]) % PARTITIONS);
                let record = NewRecord { partition, key: None, headers, value };
                self.log.append(&self.topics.spans, vec![record]).await.unwrap();
            }
            sleep(Duration::from_secs(1)).await;
        }
    }

    fn calls_of(&self, tenant: &str) -> f64 {
        self.receiver.increase(CALLS, &[(TenantId::HEADER, tenant)])
    }
}

#[tokio::test(start_paused = true)]
async fn a_tenant_that_is_refused_holds_up_no_others() {
    let mut world = World { multi_tenancy: true, ..World::new(20).await };
    let process = world.start();
    world.pass_for_both("before", 100).await;
    world.receiver.limit(Some(LIMITED.parse().unwrap()));
    world.pass_for_both("meanwhile", 600).await;
    assert!(world.calls_of(GOOD) > 650.0, "{}", world.calls_of(GOOD));
    assert!(world.calls_of(LIMITED) <= 100.0, "{}", world.calls_of(LIMITED));
    let behind = world.metrics.of_slot(0, "receiver").tenants_behind.get();
    assert_eq!(behind, 1);
    // Who takes over counts the same, and does not wait for it, either.
    drop(process);
    let _process = world.start();
    world.pass_for_both("meanwhile", 400).await;
    assert!(world.calls_of(GOOD) > 1050.0, "{}", world.calls_of(GOOD));
    world.receiver.limit(None);
    world.pass_for_both("after", 100).await;
    world.catch_up().await;
    assert_eq!((world.calls_of(GOOD), world.calls_of(LIMITED)), (1200.0, 1200.0));
    assert_eq!(world.metrics.remote_write.of("receiver").refused_samples.get(), 0);
}
