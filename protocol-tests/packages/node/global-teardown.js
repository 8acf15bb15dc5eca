"use strict";

module.exports = () => globalThis.cluster.close();
