//! Stopping a partition whose storage has failed.

use super::{Node, NodeMessage, NodeOutput};
use crate::api::{PartitionId, Policy, RequestError};
#[cfg(doc)]
use crate::protocol::Partition;
use crate::storage::StorageError;

impl<P: Policy> Node<P> {
    /// Stops `partition` because the driver could not commit its last batch. The other partitions
    /// keep running.
    ///
    /// The driver must not send any of the outputs that came with the failed batch. Pass them as
    /// `dropped`, and the node replaces the replies among them with errors. See
    /// [`Partition::handle_storage_failure`].
    pub fn handle_storage_failure(
        &mut self,
        partition: PartitionId,
        error: &StorageError,
        dropped: Vec<NodeOutput<P>>,
    ) {
        // The held messages may depend on the commit.
        self.flow.links.drop_held();
        self.outbox.retain(&|_| false);
        if let Some(failed) = self.partitions.get_mut(&partition) {
            failed.handle_storage_failure(error, &[]);
        }
        if let Some(layouts) = &mut self.layouts {
            layouts.failed.insert(partition);
        }
        if partition == PartitionId::LAYOUT
            && let Some(agent) = self.agent_mut()
        {
            agent.handle_storage_failure(error);
        }
        let failed = Err(RequestError::StorageFailed {
            node: self.config.node,
            cause: error.to_string(),
        });
        for output in dropped {
            match output {
                NodeOutput::Reply { request, .. } => {
                    self.outputs.push(NodeOutput::Reply {
                        request,
                        result: failed.clone(),
                    });
                }
                // The cached reply must change too, because the write never became durable.
                NodeOutput::Send {
                    to,
                    message: NodeMessage::Answer { number, .. },
                } => {
                    let result = failed.clone();
                    self.serving.replace_served(to, number, &result);
                    self.send(to, NodeMessage::Answer { number, result });
                }
                NodeOutput::Send { .. } => {}
            }
        }
        self.release_any(self.now);
    }
}
