// A collection would close the file, with a warning.
require('fs').promises.open('/dev/null').then(() => setTimeout(() => console.log(Array(2000).fill('a').join().length), 1));
