/** Returns the bytes of a module that scripts/embed.js has written as gzipped Base64. */
export function inflate(gzipped: string): Promise<ArrayBuffer> {
  const bytes = Uint8Array.from(atob(gzipped), (byte) => byte.charCodeAt(0));
  const stream = new Blob([bytes]).stream().pipeThrough(new DecompressionStream("gzip"));
  return new Response(stream).arrayBuffer();
}
