// The page of the other tests, whose `app.start` takes the options `released` and `hasOldModule`.
/* global NODE_URLS */

import * as oldModule from "module-0.1.3";
import * as released from "released-client";
import { app } from "../page/main.js";

const { connect } = app;
app.connect = (options) =>
  options.released
    ? released.Client.open({ urls: NODE_URLS, storage: "user", ...options })
    : connect({ ...options, ...(options.hasOldModule && { wasm: oldModule }) });
