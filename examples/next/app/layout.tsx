import type { ReactNode } from 'react';
import { TrunklineProvider } from 'trunkline/react';

export default function Layout({ children }: { children: ReactNode }) {
  return (
    <html lang="en">
      <body>
        <TrunklineProvider address="ws://127.0.0.1:7480">{children}</TrunklineProvider>
      </body>
    </html>
  );
}
