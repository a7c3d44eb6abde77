// Runs the demo that `web/run demo` has built.

import { join } from "node:path";
import { createInterface } from "node:readline";
import { Cluster, target } from "./cluster.js";
import { serve } from "./site.js";

const port = Number(process.env.PORT ?? 8300);
const origin = `http://127.0.0.1:${port}`;
const directory = join(target, `web/demo-${port}`);
const cluster = new Cluster(
  directory,
  origin,
  [1, 2, 3, 4, 5, 6].map((it) => port + it),
);

await serve({ root: "demo", outDir: join(directory, "site"), port, urls: cluster.urls });
await cluster.start();
console.log(`
Open ${origin}. A private window is a second device; tabs share storage even offline.
The nodes keep their data in ${directory}.
Enter 1, 2 or 3 to kill that node or to start it again. Ctrl+C stops the demo.`);

for await (const line of createInterface(process.stdin)) {
  const id = Number(line);
  if (cluster.running.has(id)) await cluster.kill([id]);
  else if (cluster.ids.includes(id)) cluster.start([id]).catch((it) => console.error(it.message));
  console.log(`Running nodes: ${[...cluster.running.keys()].sort().join(", ") || "none"}`);
}
