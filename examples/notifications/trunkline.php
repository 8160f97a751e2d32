<?php
// Signs tokens, and stores and posts notifications. Files stand in for your database.
function token(array $claims): string {
    $encode = fn ($bytes) => rtrim(strtr(base64_encode($bytes), '+/', '-_'), '=');
    $text = $encode('{"alg":"HS256"}') . '.' . $encode(json_encode($claims + ['exp' => time() + 300]));
    return $text . '.' . $encode(hash_hmac('sha256', $text, getenv('JWT_SECRET'), true));
}
function storage(string $service, string $owner): string {
    return __DIR__ . "/$service-" . bin2hex($owner) . '.jsonl';
}
function notify(string $service, array $params, array $event): void {
    $event += ['id' => uniqid('', true)]; // Sorts by time.
    $line = json_encode($event, JSON_THROW_ON_ERROR) . "\n";
    file_put_contents(storage($service, current($params)), $line, FILE_APPEND | LOCK_EX) or throw new Exception('the event was not stored');
    $header = ['Content-Type: application/json', 'Authorization: Bearer ' . token(['sub' => 'backend', 'role' => 'backend'])];
    $post = ['method' => 'POST', 'header' => $header, 'content' => $line, 'timeout' => 15];
    $url = "http://127.0.0.1:7480/services/$service/publish?params=" . rawurlencode(json_encode(array_map('strval', $params)));
    file_get_contents($url, false, stream_context_create(['http' => $post])) or throw new Exception('the event was not accepted');
}
