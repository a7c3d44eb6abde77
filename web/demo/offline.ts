import worker from "./worker.ts?worker&url";

/** Lets the page load without a network. The client keeps the documents, but not the page. */
export async function keepPage(): Promise<void> {
  const scripts = [...document.scripts].map((it) => it.src);
  const styles = [...document.styleSheets].flatMap((it) => it.href ?? []);
  const cache = await caches.open("page");
  await cache.addAll(["/", ...scripts, ...styles]);
  await navigator.serviceWorker.register(worker);
}
