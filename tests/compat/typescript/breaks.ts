// `Breaks<Old, New, Path>` is the union of the paths at which the type New no longer offers what Old did.
//
// Assignability cannot decide that: it accepts the removal of an option, and rejects a new kind of event.
// `IsInput` says whether the application supplies the value. `Depth` ends the walk through recursive types.

type Same<A, B> = (<T>() => T extends A ? 1 : 2) extends <T>() => T extends B ? 1 : 2 ? true : false;
type Leaf = string | number | boolean | null | undefined | void | Uint8Array | ArrayBuffer | Map<any, any>;
type RequiredKeys<T> = { [K in keyof T]-?: {} extends Pick<T, K> ? never : K }[keyof T] & string;

export type Breaks<Old, New, Path extends string, IsInput = false, Depth extends 0[] = []> =
  Depth["length"] extends 6 ? never
  : Same<Old, New> extends true ? never
  : | EachChoice<Old, New, Path, IsInput, [...Depth, 0]>
    | (IsInput extends true ? never : [Extract<New, null | undefined>] extends [Old] ? never : `${Path} may be absent`);

// An event is compared with the one of its type. It comes from the agent, even where it is an argument.
type EachChoice<Old, New, Path extends string, IsInput, Depth extends 0[]> =
  Old extends Leaf ? (Old extends New ? never : Path)
  : Old extends { type: infer Tag } ? Best<Outcomes<Old, Extract<New, { type: Tag }>, Path, false, Depth>, Path>
  : Best<Outcomes<Old, Exclude<New, Leaf>, Path, IsInput, Depth>, Path>;

// One choice of the new union must match.
type Outcomes<Old, New, Path extends string, IsInput, Depth extends 0[]> =
  New extends unknown ? [Same<Old, New> extends true ? never : Shape<Old, New, Path, IsInput, Depth>] : never;
type Best<All extends [unknown], Path> =
  [All] extends [never] ? Path : [Extract<All, [never]>] extends [never] ? All[0] : never;

type Shape<Old, New, Path extends string, IsInput, Depth extends 0[]> =
  Old extends ((...given: infer A) => infer R) | (new (...given: infer A) => infer R) ?
    New extends ((...given: infer B) => infer S) | (new (...given: infer B) => infer S) ?
      | Members<A, B, `${Path}.arguments`, IsInput extends true ? false : true, Depth, `${number}`>
      | Breaks<R, S, `${Path}()`, IsInput, Depth>
    : Path
  : Old extends Promise<infer A> ? (New extends Promise<infer B> ? Breaks<A, B, Path, IsInput, Depth> : Path)
  : Old extends readonly (infer A)[] ?
    New extends readonly (infer B)[] ?
      Breaks<A, B, `${Path}[]`, IsInput, Depth> | Members<Old, New, Path, IsInput, Depth, `${number}`>
    : Path
  : | Members<Old, New, Path, IsInput, Depth>
    | (Old extends AsyncIterable<unknown> ? (New extends AsyncIterable<unknown> ? never : Path) : never);

type Members<Old, New, Path extends string, IsInput, Depth extends 0[], Keys extends string = string> =
  | { [K in keyof Old & Keys]:
        K extends keyof New ? Breaks<Old[K], New[K], `${Path}.${K}`, IsInput, Depth> : `${Path}.${K}`
    }[keyof Old & Keys]
  | (IsInput extends true ? `${Path} requires ${RequiredKeys<Pick<New, Exclude<keyof New & Keys, keyof Old>>>}` : never);
