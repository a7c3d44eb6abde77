//! Choosing the replicas of each partition.
