import('./helper.mjs').then(({ default: greeting, twice }) => console.log(greeting, twice(3)));
console.log('first');
