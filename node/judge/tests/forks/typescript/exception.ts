//: prints before
const text: string = 'before';
console.log(text);
throw new Error(text);
