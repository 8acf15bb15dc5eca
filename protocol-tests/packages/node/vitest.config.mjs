export default { test: { globalSetup: process.env.GLOBAL_SETUP } };
