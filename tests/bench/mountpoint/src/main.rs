// SPDX-License-Identifier: Apache-2.0
//! Mounts a bucket with mountpoint-s3, in the foreground.
//!
//! The variables METADATA_TTL, CACHE, MAX_CACHE_SIZE and MAX_THREADS stand for the options of mount-s3 with these
//! names.
use anyhow::{Context, Result};
use mountpoint_s3_client::{
    config::{AddressingStyle, TlsConfig},
    user_agent::UserAgent,
};
use mountpoint_s3_fs::{
    MountpointConfig, Runtime, S3FilesystemConfig, Superblock, SuperblockConfig,
    data_cache::{CacheLimit, DataCacheConfig, DiskDataCacheConfig},
    fs::CacheConfig,
    fuse::config::{FuseOptions, FuseSessionConfig, MountPoint},
    memory::{CandidateSize, PagedPool},
    s3::{
        S3Path,
        config::{ClientConfig, MemoryLimitSetting, PartConfig, Region, TargetThroughputSetting},
    },
};
use std::{env, time::Duration};

const CACHE_BLOCK: usize = 1 << 20;

// mount-s3 allocates with jemalloc, and builds these settings into it.
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;
#[unsafe(export_name = "_rjem_malloc_conf")]
static ALLOCATOR_SETTINGS: &[u8] = b"abort_conf:true,background_thread:true,narenas:32\0";

fn data_cache() -> Result<DataCacheConfig> {
    let mut config = DataCacheConfig::default();
    if let Some(directory) = env::var_os("CACHE") {
        let max_size = env::var("MAX_CACHE_SIZE")?.parse::<usize>()? << 20;
        config.disk_cache_config = Some(DiskDataCacheConfig {
            cache_directory: directory.into(),
            block_size: CACHE_BLOCK as u64,
            limit: CacheLimit::TotalSize { max_size },
        });
    }
    Ok(config)
}

fn main() -> Result<()> {
    let words: Vec<String> = env::args().collect();
    let [_, endpoint, gbps, memory_mib, bucket, folder] = words.as_slice() else {
        anyhow::bail!("usage: mountpoint ENDPOINT GBPS MEMORY_MIB s3://BUCKET DIRECTORY");
    };
    let memory = memory_mib.parse::<usize>()? << 20;
    let gbps = gbps.parse()?;
    let path = S3Path::parse_s3_uri(bucket)?;
    let client_config = ClientConfig {
        region: Region::new_user_specified("us-east-1".to_owned()),
        endpoint_url: Some(endpoint.clone()),
        addressing_style: AddressingStyle::Path,
        dual_stack: false,
        transfer_acceleration: false,
        auth_config: Default::default(),
        requester_pays: false,
        expected_bucket_owner: None,
        throughput_target: TargetThroughputSetting::User { gbps },
        bind: None,
        part_config: PartConfig::with_part_size(8 << 20)
            .validate(MemoryLimitSetting::Default(memory))?,
        user_agent: UserAgent::new(None),
        tls_config: env::var_os("AWS_CA_BUNDLE")
            .map(|path| TlsConfig::new().with_trust_store_path(path)),
    };
    let sizes = [
        CandidateSize::prunable(CACHE_BLOCK),
        CandidateSize::prunable(client_config.part_config.read_size_bytes),
        CandidateSize::new(client_config.part_config.write_size_bytes),
    ];
    let pool = PagedPool::config()
        .with_candidate_sizes(sizes)
        .with_memory_limit(memory)
        .with_maintenance_interval(Duration::from_secs(60))
        .build();
    let client = client_config
        .create_client(pool.clone(), None)
        .context("no client")?;
    let runtime = Runtime::new(client.event_loop_group());
    let options = FuseOptions {
        read_only: false,
        allow_other: false,
        allow_root: false,
        auto_unmount: false,
        clone_fd: false,
    };
    let threads = env::var("MAX_THREADS").unwrap_or("16".to_owned()).parse()?;
    let session = FuseSessionConfig::new(MountPoint::new(folder)?, options, threads)?;
    let ttl = env::var("METADATA_TTL").unwrap_or("minimal".to_owned());
    let files = S3FilesystemConfig {
        cache_config: CacheConfig::new(ttl.parse()?),
        allow_delete: true,
        allow_overwrite: true,
        ..Default::default()
    };
    let names = Superblock::new(
        client.clone(),
        path,
        SuperblockConfig {
            cache_config: files.cache_config.clone(),
            s3_personality: files.s3_personality,
        },
    );
    MountpointConfig::new(session, files, data_cache()?)?
        .create_fuse_session(names, client, runtime, pool)?
        .join()
}
