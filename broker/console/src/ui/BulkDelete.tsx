// Deletes every match of a search, after showing their number.

import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { changed, type Schemas } from "../api/client";
import { useQuery } from "../api/query";
import { useHasRole } from "../app/session";
import { count, plural } from "../text/format";
import { Dialog, showToast } from "./Action";
import { Form, Submit } from "./Form";
import { Loaded } from "./States";

interface BulkDeleteProps {
  label: string;
  /** What is deleted, in the singular. */
  noun: string;
  /** Only counts, unless a number is confirmed. */
  request: (confirmed?: number) => Promise<Schemas["BulkDeleted"]>;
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

function Confirmation({ label, noun, request, children, close }: BulkDeleteProps & { close: () => void }) {
  const run = async (confirmed: number) => {
    let [total, answer] = [0, { deleted: 0, remaining: confirmed }];
    do {
      answer = await request(confirmed - total);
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
      <Loaded query={useQuery(() => request(), [])}>
        {({ remaining }) => (
          <Form
            run={() => run(remaining)}
            foot={remaining > 0 && <Submit danger>Delete {plural(remaining, noun)}</Submit>}
          >
            <p>{remaining > 0 ? children : `No ${noun} matches.`}</p>
          </Form>
        )}
      </Loaded>
    </Dialog>
  );
}
