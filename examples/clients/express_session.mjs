// express-session with connect-redis, before and after a node is killed.
import assert from "node:assert/strict";
import { once } from "node:events";
import process from "node:process";
import { setTimeout as sleep } from "node:timers/promises";
import { RedisStore } from "connect-redis";
import express from "express";
import session from "express-session";
import { createClient } from "redis";

/** @typedef {import("express-session").Session & { name?: string }} UserSession */
/** @typedef {{ cookie: string, id: string }} Browser */

const DAY_SECONDS = 86_400;
// Far longer than any condition needs, even on a busy machine.
const WAIT_MS = 60_000;

// The application. Apart from the address, the client and the store have their default settings.
const client = createClient({ url: `redis://127.0.0.1:${process.env.REPLICAD_PORT ?? "7001"}` });
await client.connect();
const store = new RedisStore({ client });
const app = express();
app.use(session({ store, secret: "only for this example", resave: false, saveUninitialized: false }));

app.get("/login/:name", (request, response, next) => {
  request.session.regenerate((error) => {
    if (error) return next(error);
    /** @type {UserSession} */ (request.session).name = request.params.name;
    if (request.query.ms) request.session.cookie.maxAge = Number(request.query.ms);
    response.send(request.sessionID);
  });
});
app.get("/name", (request, response) => {
  response.send(/** @type {UserSession} */ (request.session).name ?? "anonymous");
});
app.get("/logout", (request, response, next) => {
  request.session.destroy((error) => (error ? next(error) : response.send("bye")));
});

const server = app.listen(0, "127.0.0.1");
await once(server, "listening");
const { port } = /** @type {import("node:net").AddressInfo} */ (server.address());

/**
 * Logs in, and returns the session's cookie and ID.
 * @param {string} name
 * @param {string} [query]
 * @returns {Promise<Browser>}
 */
async function logIn(name, query = "") {
  const response = await fetch(`http://127.0.0.1:${port}/login/${name}${query}`);
  assert.equal(response.status, 200);
  return { cookie: response.headers.getSetCookie()[0].split(";")[0], id: await response.text() };
}

/**
 * Requests a page with a session's cookie, even if the cookie has expired.
 * @param {Browser} browser
 * @param {string} path
 * @returns {Promise<string>}
 */
async function page({ cookie }, path) {
  const response = await fetch(`http://127.0.0.1:${port}${path}`, { headers: { cookie } });
  assert.equal(response.status, 200);
  return response.text();
}

/**
 * Polls a condition, and fails if it does not become true.
 * @param {string} what
 * @param {() => Promise<boolean>} isTrue
 */
async function waitUntil(what, isTrue) {
  const deadline = Date.now() + WAIT_MS;
  while (!(await isTrue())) {
    assert.ok(Date.now() < deadline, `not within ${WAIT_MS} ms: ${what}`);
    await sleep(50);
  }
}

async function loginTouchAndLogout() {
  const ada = await logIn("ada");
  const key = `sess:${ada.id}`;
  assert.ok((await client.ttl(key)) > DAY_SECONDS / 2, "a new session lasts a day");

  await client.expire(key, 600);
  assert.ok((await client.ttl(key)) <= 600);
  assert.equal(await page(ada, "/name"), "ada");
  assert.ok((await client.ttl(key)) > DAY_SECONDS / 2, "a request renews the session");

  assert.equal(await page(ada, "/logout"), "bye");
  assert.equal(await client.exists(key), 0);
  assert.equal(await page(ada, "/name"), "anonymous");
}

async function expiry() {
  const ben = await logIn("ben", "?ms=1000");
  // A request would renew the session, so ask the store.
  await waitUntil("the session expires", async () => (await store.get(ben.id)) === null);
  assert.equal(await page(ben, "/name"), "anonymous");
}

async function listAndClear() {
  const names = Array.from({ length: 12 }, (_, n) => `user${n}`).sort();
  const browsers = await Promise.all(names.map((name) => logIn(name)));
  assert.equal(await store.length(), names.length);
  assert.deepEqual((await store.ids()).sort(), browsers.map(({ id }) => id).sort());
  /** @type {UserSession[]} */
  const stored = await store.all();
  assert.deepEqual(stored.map(({ name }) => name).sort(), names);

  await store.clear();
  assert.equal(await store.length(), 0);
  assert.equal(await page(browsers[0], "/name"), "anonymous");
}

async function useEveryMethod() {
  await store.clear();
  await loginTouchAndLogout();
  await expiry();
  await listAndClear();
}

await useEveryMethod();
const survivor = await logIn("cy");

// This must not be the connected node: a client with default settings knows one address.
if (process.env.REPLICAD_KILL_PID) process.kill(Number(process.env.REPLICAD_KILL_PID), "SIGKILL");

assert.equal(await page(survivor, "/name"), "cy");
await useEveryMethod();

server.close();
await client.close();
console.log("express-session with connect-redis: all answers are right");
