//! The released paths of items that are defined in [`replica_runtime`].

/// Creates TLS certificates. See [`replica_runtime::net::certificates`].
pub mod certificates {
    pub use replica_runtime::net::certificates::{
        Authority, CertificateError, Written, make_authority, revoke,
    };
}

/// A node's store and data directory. See [`replica_runtime::disk`].
pub mod storage {
    pub use replica_runtime::cluster::ClusterId;
    pub use replica_runtime::disk::{
        DAMAGED_STORES, HeadStart, NodeDir, NodeDirError, OpenedStore, PartitionStore, PutAside,
        RestoreError, Room, SnapshotManifest, SnapshotReport, Space, Standing, Store, StoreError,
        StoreFile, StoreOptions, StoreOwner, StoreReader, SyncPolicy, read_snapshot_manifest,
        restore_snapshot,
    };
}

/// The settings that all nodes must share. See [`replica_runtime::cluster`].
pub mod terms {
    pub use replica_runtime::cluster::{StoreTerms, TermsDifference};
}

/// Messages between nodes over TCP. See [`replica_runtime::net::tcp`].
pub mod transport {
    pub use replica_runtime::cluster::ClusterId;
    pub use replica_runtime::net::tcp::{
        Counters, Lane, LaneCounters, OWN_BUFFER_BYTES, PeerCounters, TcpTransport as Transport,
        TransportError, TransportLimits, TransportOptions, TransportTimeouts, VERSIONS, Versions,
    };
    pub use replica_runtime::net::{Frame, Handler, LEAST_PIECE_BYTES};

    /// TLS between nodes and for clients. See [`replica_runtime::net::tls`].
    pub mod tls {
        pub use replica_runtime::net::tls::{
            PeerTls, TlsError, Trust, client_facing, for_clients, node_name,
        };
    }
}
