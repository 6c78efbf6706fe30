// Deletes every match of a search, after showing the search, their number and the first of them.

import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { changed, type Schemas } from "../api/client";
import { useQuery } from "../api/query";
import { useHasRole } from "../app/session";
import { count, plural } from "../text/format";
import { Dialog, showToast } from "./Action";
import { Choice, Form, Submit } from "./Form";
import { Loaded } from "./States";
import { Name } from "./Text";

const EXAMPLES_MAX = 5;

/** One way to interpret a search. */
export interface Scope {
  label: string;
  /** What it selects, as a sentence that quotes the search. */
  text: ComponentChildren;
  /** Only counts, unless a number is confirmed. */
  request: (confirmed?: number) => Promise<Schemas["BulkDeleted"]>;
  /** The names of the first matches. */
  list: (limit: number) => Promise<string[]>;
}

interface BulkDeleteProps {
  label: string;
  /** What is deleted, in the singular. */
  noun: string;
  /** The narrowest comes first, and is the default. */
  scopes: [Scope, ...Scope[]];
  /** The consequences. */
  children: ComponentChildren;
}

export function BulkDelete(props: BulkDeleteProps) {
  const [isOpen, setOpen] = useState(false);
  if (!useHasRole("operator")) return null;
  return (
    <>
      <button type="button" class="danger" onClick={() => setOpen(true)}>
        {props.label}
      </button>
      {isOpen && <Confirmation {...props} close={() => setOpen(false)} />}
    </>
  );
}

function Confirmation({ label, noun, scopes, children, close }: BulkDeleteProps & { close: () => void }) {
  const [chosen, choose] = useState("");
  const scope = scopes.find(({ label }) => label === chosen) ?? scopes[0];
  const matches = useQuery(() => Promise.all([scope.request(), scope.list(EXAMPLES_MAX)]), scope.label);
  const run = async (confirmed: number) => {
    let [total, answer] = [0, { deleted: 0, remaining: confirmed }];
    do {
      answer = await scope.request(confirmed - total);
      total += answer.deleted;
    } while (answer.deleted > 0 && answer.remaining > 0 && total < confirmed);
    close();
    showToast(
      `Deleted ${plural(total, noun)}.${answer.remaining > 0 ? ` Remaining: ${count(answer.remaining)}.` : ""}`,
    );
    changed();
  };
  return (
    <Dialog title={label} close={close}>
      <div class="stack">
        {scopes.length > 1 && (
          <div>
            <Choice label="Scope" options={scopes.map(({ label }) => label)} value={scope.label} choose={choose} />
          </div>
        )}
        <p class="sentence">{scope.text}</p>
        <Loaded query={matches}>
          {([{ remaining }, names]) => (
            <Form
              run={() => run(remaining)}
              foot={remaining > 0 && <Submit danger>Delete {plural(remaining, noun)}</Submit>}
            >
              {names.length > 0 && (
                <ul class="examples" aria-label="Matches">
                  {names.map((name) => (
                    <li key={name}>
                      <Name text={name} />
                    </li>
                  ))}
                  {remaining > names.length && <li class="faint">and {count(remaining - names.length)} more</li>}
                </ul>
              )}
              <p>{remaining > 0 ? children : `No ${noun} matches.`}</p>
            </Form>
          )}
        </Loaded>
      </div>
    </Dialog>
  );
}
