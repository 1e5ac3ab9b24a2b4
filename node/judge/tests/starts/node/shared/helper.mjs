export default 'hello from a module';
export const twice = (x) => x * 2;
