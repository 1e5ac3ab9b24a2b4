class Refusal extends Error { constructor() { super('refused'); this.detail = { a: [1, { b: 2 }] }; } }
Promise.reject(new Refusal());
