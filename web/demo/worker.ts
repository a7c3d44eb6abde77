// A service worker that serves the files of the page from the cache while the network is down.

interface FetchEvent extends Event {
  request: Request;
  respondWith(response: Promise<Response>): void;
}

addEventListener("fetch", (event) => {
  const { request } = event as FetchEvent;
  const cached = async () =>
    (await caches.match(request, { ignoreVary: true })) ?? Response.error();
  (event as FetchEvent).respondWith(fetch(request).catch(cached));
});
