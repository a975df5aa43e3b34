export * from "./types.cjs";
