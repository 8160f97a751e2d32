<?php
// Returns the stored notifications of one channel.
require __DIR__ . '/../trunkline.php';
session_start(['read_and_close' => true]);
if (!isset($_SESSION['user'])) { http_response_code(401); exit; }
$file = $_GET['channel'] === 'team' ? storage('team', $_SESSION['team']) : storage('inbox', $_SESSION['user']);
header('Content-Type: application/json');
echo '[' . implode(',', is_file($file) ? file($file) : []) . ']';
