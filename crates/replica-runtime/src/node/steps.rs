//! Requests that consist of a policy's steps.

use bytes::Bytes;
use replica::Command;
use replica::api::Floor;
use replica::stores::StepPolicy;

use super::{Call, Context, Error, Node, Value};

impl<V: Value<Policy: StepPolicy>> Node<V> {
    /// Returns a call that executes one step, and converts its reply with `convert`.
    pub(crate) fn step<'a, T: 'a>(
        &self,
        key: impl AsRef<[u8]>,
        step: <V::Policy as StepPolicy>::Step,
        convert: impl FnOnce(<V::Policy as StepPolicy>::Reply) -> Result<T, Error> + Send + 'a,
    ) -> Call<'a, T> {
        let command = V::Policy::command(super::key(key), [step]);
        Call::new(&self.engine, command.is_write(), |mut call| async move {
            convert(call.single_reply(command).await?)
        })
    }
}

impl<P: StepPolicy> Context<'_, P> {
    /// Executes one step, and returns its reply.
    pub(crate) async fn step(&mut self, key: Bytes, step: P::Step) -> Result<P::Reply, Error> {
        self.single_reply(P::command(key, [step])).await
    }

    /// Executes steps on the state that a read at the call's level finds, and drops their replies.
    ///
    /// Only a plain write takes an idempotency key. With a key, the read is therefore a request of
    /// its own, and the write depends on the writes that the read observed.
    pub(crate) async fn write_after_read(
        mut self,
        key: Bytes,
        steps: Vec<P::Step>,
    ) -> Result<(), Error> {
        let (command, floor) = match P::command(key, steps) {
            Command::Execute { key, write, .. } if self.has_idempotency_key() => {
                let read = P::command(key.clone(), []);
                let read = self.execute(read, &Floor::default()).await?;
                (Command::write(key, write), read.seen().clone())
            }
            command => (command, Floor::default()),
        };
        self.execute(command, &floor).await.map(drop)
    }

    async fn single_reply(&mut self, command: Command<P::Write>) -> Result<P::Reply, Error> {
        let outcome = self.execute(command, &Floor::default()).await?;
        let reply = P::replies(&outcome).and_then(|mut replies| replies.pop());
        reply.ok_or(Error::InvalidReply)
    }
}
