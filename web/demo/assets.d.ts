declare const NODE_URLS: string[];

declare module "*?worker&url" {
  const url: string;
  export default url;
}
