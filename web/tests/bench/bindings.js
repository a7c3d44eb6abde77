// Prints the times of the editor bindings. `web/run bench` runs this.

import { newPage, serveSite, test } from "../support.js";

await serveSite("tests/bench");

for (const [title, work, ...subjects] of [
  ["binding a used editor to a note of 20,000 characters", "switchNotes", "ours", "y-quill"],
  ["a key in 100,000 characters", "ownKey", "ours", "y-quill"],
  ["a key from outside the editor in 100,000 characters", "otherKey", "ours", "y-quill"],
  ["a key in a list, by the number of bound fields", "keyAmongFields", 500, 1],
]) {
  test(title, async (context) => {
    for (const subject of subjects) {
      const page = await newPage();
      await page.waitForFunction(() => window.app);
      const ms = await page.evaluate(([work, subject]) => app[work](subject), [work, subject]);
      context.diagnostic(`${subject}: ${ms.toFixed(2)} ms`);
      await page.close();
    }
  });
}
