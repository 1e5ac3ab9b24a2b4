import { transfers, type Transfer } from "../api/transfers";
import { size } from "../format";
import { texts } from "../texts";
import { Button } from "./controls";

/** Uploads and downloads under way, above whatever page is shown. */
export function Transfers() {
  return transfers.value.length > 0 ? (
    <aside class="panel transfers" aria-label={texts.storage.transfers}>
      <ul>
        {transfers.value.map((transfer) => (
          <Row key={transfer.id} transfer={transfer} />
        ))}
      </ul>
    </aside>
  ) : null;
}

function Row({ transfer }: { transfer: Transfer }) {
  const { name, done, cancel } = transfer;
  return (
    <li>
      <span class="clip" title={name}>
        {name}
      </span>
      <progress class="grow" max={transfer.size || 1} value={done} aria-label={name} />
      <span class="soft wide">
        {texts.storage.progress(size(done / 1024), size(transfer.size / 1024))}
      </span>
      <Button kind="quiet" icon="close" label={texts.storage.cancel(name)} short onClick={cancel} />
    </li>
  );
}
