const { greet } = require('./helper.cjs');
console.log(greet('require'), require('./data.json'), require('node:os').EOL === '\n');
console.log(Object.keys(require.cache), module.children.map((child) => child.id));
try { require('./missing'); } catch (error) { console.log(error.code, error.message, error.requireStack); }
require('missing-package');
