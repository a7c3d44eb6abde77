/** Returns the bytes of a module that scripts/embed.js has written as gzipped Base64. */
export function inflate(gzipped: string): Promise<ArrayBuffer> {
  const bytes = Uint8Array.from(atob(gzipped), (byte) => byte.charCodeAt(0));
  // The `Blob` of jsdom has no `stream`.
  const stream = new Response(bytes).body!.pipeThrough(new DecompressionStream("gzip"));
  return new Response(stream).arrayBuffer();
}
