//! foyer_bench DIR VALUE_BYTES OBJECTS READS: fills foyer's disk cache, then reads it in random order, with O_DIRECT.
//! The last line of output is a JSON object. bench/bench_disk_peers.cc compares it with the RAGFS disk tier.
use std::time::Instant;

use foyer::{
    BlockEngineConfig, DeviceBuilder, FsDeviceBuilder, HybridCache, HybridCacheBuilder, HybridCachePolicy,
    PsyncIoEngineConfig,
};

const MEMORY_BYTES: usize = 1 << 20; // so that nearly every read is a disk hit
const PACE_BYTES: usize = 8 << 20; // foyer drops inserts that arrive faster than it can write them

fn key_of(i: u64) -> String {
    format!("{:0>57}", i.wrapping_mul(0x9e37_79b9_7f4a_7c15))
}

async fn run(dir: &str, value_bytes: usize, objects: u64, reads: u64) -> Result<(), Box<dyn std::error::Error>> {
    let capacity = (value_bytes + 4096) * objects as usize * 3 / 2 + (256 << 20);
    let device = FsDeviceBuilder::new(dir).with_capacity(capacity).with_direct(true).build()?;
    let cache: HybridCache<String, Vec<u8>> = HybridCacheBuilder::new()
        .with_policy(HybridCachePolicy::WriteOnInsertion)
        .memory(MEMORY_BYTES)
        .with_weighter(|key: &String, value: &Vec<u8>| key.len() + value.len())
        .storage()
        .with_io_engine_config(PsyncIoEngineConfig::new())
        .with_engine_config(BlockEngineConfig::new(device))
        .build()
        .await?;

    let fill_start = Instant::now();
    let mut unwritten = 0;
    for i in 0..objects {
        cache.insert(key_of(i), vec![b'v'; value_bytes]);
        unwritten += value_bytes;
        if unwritten >= PACE_BYTES {
            cache.storage().wait().await;
            unwritten = 0;
        }
    }
    cache.storage().wait().await;
    let fill_s = fill_start.elapsed().as_secs_f64();

    let mut found = 0u64;
    let mut latencies_us = Vec::new();
    let mut rng_state = 7u64;
    for _ in 0..reads {
        rng_state = rng_state.wrapping_mul(6364136223846793005).wrapping_add(1442695040888963407);
        let key = key_of((rng_state >> 33) % objects);
        let start = Instant::now();
        if let Some(entry) = cache.get(&key).await? {
            assert_eq!(entry.value()[0], b'v');
            latencies_us.push(start.elapsed().as_secs_f64() * 1e6);
            found += 1;
        }
    }
    latencies_us.sort_by(f64::total_cmp);
    let quantile = |q: f64| latencies_us.get((latencies_us.len() as f64 * q) as usize).copied().unwrap_or(0.0);
    println!(
        "{{\"fill_mib_per_s\": {:.1}, \"hit_p50_us\": {:.1}, \"hit_p99_us\": {:.1}, \"found\": {:.4}}}",
        (value_bytes as f64 * objects as f64) / f64::from(1 << 20) / fill_s,
        quantile(0.5),
        quantile(0.99),
        found as f64 / reads as f64
    );
    cache.close().await?;
    Ok(())
}

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [dir, value_bytes, objects, reads] = arguments.as_slice() else {
        return Err("usage: foyer_bench DIR VALUE_BYTES OBJECTS READS".into());
    };
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    runtime.block_on(run(dir, value_bytes.parse()?, objects.parse()?, reads.parse()?))
}
