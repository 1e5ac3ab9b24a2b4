console.log(require('./other'), Object.keys(require.cache));
