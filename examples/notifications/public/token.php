<?php
// Tells the page who is logged in, and gives it a token. Without a login, it must answer 401 instead of redirecting.
require __DIR__ . '/../trunkline.php';
session_start(['read_and_close' => true]);
if (!isset($_SESSION['user'])) { http_response_code(401); exit; }
[$user, $team] = [(string) $_SESSION['user'], (string) $_SESSION['team']];
header('Content-Type: application/json');
echo json_encode(['user' => $user, 'team' => $team, 'token' => token(['sub' => $user, 'team' => $team, 'role' => 'user'])]);
