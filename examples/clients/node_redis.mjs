// node-redis with replicad, in both versions of the protocol: every answer is checked.
import assert from "node:assert/strict";
import { createClient } from "redis";

const port = Number(process.env.REPLICAD_PORT ?? "7001");

// Returns a client that sends `commands` on every new connection. The level and the session belong
// to one connection, and node-redis reconnects without notice.
async function connect(node, RESP, commands = []) {
  const url = `redis://127.0.0.1:${port + node - 1}`;
  // Queued commands would run before the handler for "ready".
  const client = createClient({ url, RESP, disableOfflineQueue: true });
  client.on("error", (error) => console.error(error.message));
  client.on("ready", () => commands.forEach((command) => client.sendCommand(command)));
  await client.connect();
  return client;
}

for (const protocol of [2, 3]) {
  const client = await connect(1, protocol);
  const second = await connect(2, protocol);

  // Values.
  assert.equal(await client.ping(), "PONG");
  for await (const keys of client.scanIterator({ MATCH: "nr:*" })) {
    if (keys.length > 0) await client.del(keys);
  }
  assert.equal(await client.set("nr:sky", "blue"), "OK");
  assert.equal(await client.get("nr:sky"), "blue");
  assert.equal(await second.get("nr:sky"), "blue");
  assert.equal(await client.mSet({ "nr:a": "1", "nr:b": "2" }), "OK");
  assert.deepEqual(await client.mGet(["nr:a", "nr:b", "nr:none"]), ["1", "2", null]);
  assert.equal(await client.exists(["nr:a", "nr:none"]), 1);

  // Counters and sets.
  assert.equal(await client.incr("nr:hits"), 1);
  assert.equal(await client.incrBy("nr:hits", 41), 42);
  assert.equal(await client.decr("nr:hits"), 41);
  assert.equal(await client.sAdd("nr:tags", ["x", "y"]), 2);
  assert.equal(await client.sRem("nr:tags", "x"), 1);
  assert.deepEqual([...(await client.sMembers("nr:tags"))], ["y"]);
  assert.equal(Boolean(await client.sIsMember("nr:tags", "y")), true);
  assert.equal(await client.type("nr:tags"), "set");

  // Hashes and expiry.
  assert.equal(await client.hSet("nr:user", "name", "Ada"), 1);
  assert.deepEqual({ ...(await second.hGetAll("nr:user")) }, { name: "Ada" });
  assert.equal(Boolean(await client.expire("nr:user", 3600)), true);

  // Commands that are sent together go out as a pipeline.
  const sent = [];
  for (let n = 0; n < 100; n += 1) {
    sent.push(client.set(`nr:row${n}`, String(n)), client.get(`nr:row${n}`));
  }
  (await Promise.all(sent)).forEach((answer, n) => {
    assert.equal(answer, n % 2 === 0 ? "OK" : String((n - 1) / 2));
  });
  const rows = new Set();
  for await (const keys of client.scanIterator({ MATCH: "nr:row*", COUNT: 7 })) {
    [keys].flat().forEach((key) => rows.add(key));
  }
  assert.equal(rows.size, 100);

  // What is refused says why.
  await assert.rejects(client.rename("nr:a", "nr:c"), /RENAME is not supported/);
  await assert.rejects(client.lPush("nr:list", "1"), /LPUSH is not supported/);
  await assert.rejects(client.append("nr:a", "3"), /APPEND is not supported/);

  // Levels and sessions.
  const writer = await connect(2, protocol, [["R.LEVEL", "ONE"], ["R.SESSION", "ON"]]);
  assert.equal(await writer.sendCommand(["R.PUT", "nr:mine", "v1"]), 1);
  const token = await writer.sendCommand(["R.SESSION", "TOKEN"]);
  const third = await connect(3, protocol, [["R.LEVEL", "ONE"], ["R.SESSION", "TOKEN", token]]);
  await third.close();
  await third.connect();
  assert.equal(await third.sendCommand(["R.LEVEL"]), "ONE", "the level survives a reconnect");
  assert.equal(await third.sendCommand(["R.SESSION"]), "ON");
  assert.equal(await third.get("nr:mine"), "v1");
  const read = await third.sendCommand(["R.GET", "nr:mine"]);
  const [values, context] = Array.isArray(read) ? [read[1], read[5]] : [read.values, read.context];
  assert.deepEqual(values, ["v1"]);
  // A client outside the session can miss a write at ONE.
  await third.sendCommand(["R.LEVEL", "QUORUM"]);
  assert.equal(await third.sendCommand(["R.SET", "nr:mine", "v2", "CONTEXT", context]), 1);
  assert.equal(await client.get("nr:mine"), "v2");

  await Promise.all([client, second, writer, third].map((connection) => connection.close()));
}
console.log("node-redis: all answers are right");
